<!-- The month's bytes on a site's uplink, by class and against its allowance. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { bytes } from '@/frame/format';
  import { Card, Meter, Notice, Table, Time } from '@/parts';
  import common from '@text/frame';
  import words from '@text/mesh';

  let { usage }: { usage: Api['UplinkUsage'] } = $props();

  const t = words.uplinkUsage;
  const classes: Record<string, string> = t.classes;
  const columns = [t.class, { label: t.used, end: true }, { label: t.projected, end: true }];
  const rows = $derived(usage.classes.filter((it) => it.bytes > 0));
</script>

<Card title={t.title} lead={t.lead}>
  {#if usage.count_lost}<Notice tone="warning">{t.lost}</Notice>{/if}
  <dl class="facts">
    <dt>{t.used}</dt>
    <dd>
      {#if usage.allowance == null}{bytes(usage.bytes)}
      {:else}<Meter
          value={usage.bytes}
          max={usage.allowance}
          text={t.of(bytes(usage.bytes), bytes(usage.allowance))}
        />{/if}
    </dd>
    <dt>{t.projected}</dt>
    <dd>{usage.projected == null ? t.tooEarly : bytes(usage.projected)}</dd>
    <dt>{t.since}</dt>
    <dd><Time at={usage.since} exact /></dd>
  </dl>
  {#if rows.length}
    <Table label={t.title} {columns} {rows}>
      {#snippet row(row)}
        <td>{classes[row.class] ?? row.class}</td>
        <td class="end">{bytes(row.bytes)}</td>
        <td class="end">{row.projected == null ? common.none : bytes(row.projected)}</td>
      {/snippet}
    </Table>
  {/if}
</Card>
