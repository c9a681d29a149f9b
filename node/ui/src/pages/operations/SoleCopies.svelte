<!-- The images that the loss of one site or one region would cost. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { Card, Empty, Table, Time } from '@/parts';
  import words from '@text/operations';

  let { counts }: { counts: Api['CopyCounts'] } = $props();

  const t = words.sole;
  const rows = $derived([
    ...(counts.only_at_sites ?? []).map((it) => ({ ...it, place: t.site(it.name) })),
    ...(counts.only_in_regions ?? []).map((it) => ({ ...it, place: t.region(it.name) })),
  ]);
  const doubtful = $derived(counts.no_copy + counts.unknown + counts.uncounted);
</script>

<Card title={t.title} lead={t.lead}>
  {#if rows.length}
    <Table label={t.title} columns={t.columns} {rows}>
      {#snippet row({ place, images, examples })}
        <td class="nowrap">{place}</td>
        <td>{images}</td>
        <td>{t.examples(examples, images)}</td>
      {/snippet}
    </Table>
  {:else}<Empty text={doubtful ? t.noneKnown : t.none} />{/if}
  <p class="muted small">{t.counted} <Time at={counts.counted} />{doubtful ? t.doubtful(doubtful) : ''}</p>
</Card>
