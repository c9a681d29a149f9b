<!-- The sites of a tag, grouped by the version that they serve. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { someOf } from '@/frame/format';
  import { Badge, Shares, type Tone } from '@/parts';
  import t from '@text/releases';
  import { versionName } from './releases';

  let { found }: { found: Api['TagSites'] } = $props();

  const MAX_NAMED = 3;
  const ORDER: Tone[] = ['good', 'info', 'warning', 'neutral', 'error'];

  function groupOf({ served, last_served, withdrawn, state }: Api['TagSite']): { label: string; tone: Tone } {
    if (withdrawn)
      return { label: t.inState(versionName(found, (served ?? last_served)!), t.withdrawn), tone: 'warning' };
    if (!served)
      return state === 'failing' ? { label: t.nothing, tone: 'error' } : { label: t.unknown, tone: 'neutral' };
    const label = versionName(found, served);
    if (state !== 'serving') return { label: t.inState(label, t.states[state]), tone: 'warning' };
    return { label, tone: served === found.digest ? 'good' : 'info' };
  }
  const groups = $derived(
    [...Map.groupBy(found.sites, (site) => JSON.stringify(groupOf(site))).values()]
      .map((sites) => ({ ...groupOf(sites[0]), names: sites.map(({ site }) => site) }))
      .sort((a, b) => ORDER.indexOf(a.tone) - ORDER.indexOf(b.tone)),
  );
</script>

<div class="row" role="group" aria-label={t.versions}>
  {#each groups as { label, tone, names }, index (index)}
    <span title={someOf(names, 20)}>
      <Badge {tone}>{label}</Badge>
      {t.at(names.length > MAX_NAMED ? t.sites(names.length) : someOf(names))}
    </span>
  {/each}
</div>
<Shares shares={groups.map(({ tone, names }) => [tone, names.length])} />

<style>
  div {
    gap: 0.25rem 1rem;
  }
</style>
