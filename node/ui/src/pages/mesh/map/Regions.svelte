<!-- One bar for each region, in place of a map that would be too crowded. -->
<script lang="ts">
  import { byName } from '@/frame/format';
  import { changedLink } from '@/frame/router.svelte';
  import { Shares } from '@/parts';
  import t from '@text/mesh';
  import { TONES, withLabel, type JudgedSite } from '../sites';

  /** `sites` has the worst first, so the regions with problems are among those shown. */
  let { sites, mostOnMap }: { sites: JudgedSite[]; mostOnMap: number } = $props();

  const MOST = 12;
  const regions = $derived([...Map.groupBy(sites, ({ labels }) => labels.region ?? '')]);
</script>

<section class="stack tight" aria-label={t.regions}>
  <div class="figures">
    {#each regions.slice(0, MOST).sort(([a], [b]) => byName(a, b)) as [region, members] (region)}
      <a class="stack tight" href={region ? changedLink(withLabel(`region=${region}`)) : undefined}>
        <span class="row tight spread">
          <strong>{region || t.noRegion}</strong>
          <span class="muted small">
            {t.online(members.filter(({ state }) => state === 'online').length, members.length)}
          </span>
        </span>
        <Shares
          shares={TONES.toReversed().map((tone) => [tone, members.filter((site) => site.tone === tone).length])}
        />
      </a>
    {/each}
  </div>
  <p class="muted small">{regions.length > MOST ? t.moreRegions(regions.length - MOST) : ''} {t.mapLimit(mostOnMap)}</p>
</section>

<style>
  .figures {
    grid-template-columns: repeat(auto-fit, minmax(min(45%, 12rem), 1fr));
    gap: 0.5rem;
  }
  a {
    justify-content: space-between;
    padding: 0.5rem 0.75rem 0.7rem;
    border: 1px solid var(--line);
    border-radius: var(--radius);
    background: var(--surface);
    color: inherit;
    text-decoration: none;
    overflow-wrap: anywhere;
  }
  a[href]:hover {
    border-color: var(--accent);
  }
</style>
