<!-- What a policy would place where, and what has to move for it. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { bytes, count } from '@/frame/format';
  import { Notice, Prose, Table } from '@/parts';
  import words from '@text/replication';
  import { imageName } from './policies';

  let { plan }: { plan: Api['PolicyPlan'] } = $props();

  const t = words.plan;
  const figures = (...labels: string[]) => labels.map((label) => ({ label, end: true }));
  const known = (size?: number | null) => (typeof size === 'number' ? bytes(size) : t.unknown);
  const withoutCommand = (warning: string) => warning.replace(/[:;.] [^:;.`]*`portolan [^`]*`\.?$/, '');
</script>

<p role="status">{t.summary(plan.images, bytes(plan.bytes), plan.sites.length, bytes(plan.missing_bytes))}</p>
{#if plan.truncated}<Notice tone="warning">{t.truncated}</Notice>{/if}
{#each plan.warnings as warning, index (index)}<Notice tone="warning">
    <Prose text={withoutCommand(warning)} />
  </Notice>{/each}
{#if plan.sites.length}
  <details open={plan.sites.length <= 8}>
    <summary>{t.bySite}</summary>
    <Table
      label={words.policies.places}
      columns={[words.site, words.region, ...figures(t.images, words.size, words.policies.pending, t.pruned)]}
      rows={plan.sites}
    >
      {#snippet row(site)}
        <td>
          {site.site}
          {#if site.depends_on_pulls}<div class="muted small">{t.atMost}</div>{/if}
        </td>
        <td>{site.region}</td>
        <td class="end">{count(site.images)}</td>
        <td class="end">{bytes(site.bytes)}</td>
        <td class="end">{known(site.missing_bytes)}</td>
        <td class="end">{known(site.pruned_bytes)}</td>
      {/snippet}
    </Table>
  </details>
{/if}
{#if plan.sample.length}
  <details>
    <summary>{t.sample(plan.sample.length, plan.images)}</summary>
    <Table label={t.images} columns={[words.image, ...figures(words.size, t.copies)]} rows={plan.sample}>
      {#snippet row(image)}
        <td>{imageName(image.repository, image.tags[0], image.digest)}</td>
        <td class="end">{bytes(image.bytes)}</td>
        <td class="end">{count(image.copies)}</td>
      {/snippet}
    </Table>
  </details>
{/if}
