<!-- The mesh as a line with a stop for each hub, from which its leaves branch off. A large mesh counts the sites that are alike. -->
<script lang="ts">
  import { MediaQuery } from 'svelte/reactivity';
  import { bytes } from '@/frame/format';
  import { siteLink } from '@/frame/links';
  import { link } from '@/frame/router.svelte';
  import t from '@text/mesh';
  import { MARKS, withLabel, type JudgedSite, type Mark } from '../sites';
  import Marker from './Marker.svelte';
  import { regionsOf } from './places';

  let { sites }: { sites: JudgedSite[] } = $props();

  const phone = new MediaQuery('max-width: 40rem');
  const namesAll = $derived(sites.length <= (phone.current ? 12 : 60));
  const regions = $derived(regionsOf(sites));
  const marks = $derived(new Set(sites.map(({ mark }) => mark)));
  const isNamed = (mark: Mark, { length }: JudgedSite[]) => namesAll || length <= (mark === 'good' ? 1 : 3);
  const listOf = (region: string, mark?: Mark) =>
    link('/mesh', {
      ...(region ? withLabel(`region=${region}`) : {}),
      state: mark === 'offline' || mark === 'closed' ? mark : '',
      replication: mark === 'behind' ? mark : '',
    });
</script>

{#snippet stop(site: JudgedSite, isHub = false)}
  {const mark = $derived(site.mark)}
  {const label = $derived(`${site.site}: ${[t.map.marks[mark], ...site.troubles].join(', ')}`)}
  <a
    class={['site', { hub: isHub }]}
    href={siteLink(site.site)}
    aria-label={label}
    title={label}
    data-tone={MARKS[mark]}
  >
    <Marker {mark} authority={site.authority} /><span>{site.site}</span>
  </a>
{/snippet}

<section aria-label={t.map.label(sites.length)}>
  {#each regions as { name: region, members, merged, branches } (merged || region)}
    <div class="region">
      <div class="name">
        <a href={region ? listOf(region) : undefined}>{merged ? t.map.moreRegions(merged) : region || t.noRegion}</a>
        <span class="muted">
          {t.online(members.filter(({ state }) => state === 'online').length, members.length)}
        </span>
      </div>
      <div class="line">
        {#each branches as { name, hub, leaves, merged } (merged || name)}
          {const copying = $derived(leaves.filter((it) => it.state === 'online' && it.replication.copying))}
          {const left = $derived(copying.reduce((sum, it) => sum + (it.replication.missing_bytes ?? 0), 0))}
          <div
            class={['branch', { copying: copying.length }]}
            role="group"
            aria-label={name ? t.map.hub(name) : undefined}
          >
            <i></i>
            {#if hub}{@render stop(hub, true)}{:else if name || merged}
              <span class="site hub elsewhere muted">
                <span>{merged ? t.map.moreHubs(merged) : t.map.via(name)}</span>
              </span>
            {/if}
            {#if leaves.length}
              {#if name || merged}<i></i>{/if}
              <div class={['sites', { leaves: name || merged }]}>
                {#each Map.groupBy(leaves, (it) => it.mark) as [mark, alike] (mark)}
                  {#if isNamed(mark, alike)}
                    {#each alike as site (site.node)}{@render stop(site)}{/each}
                  {:else}
                    <a class="site" href={listOf(region, mark)} data-tone={MARKS[mark]}>
                      <Marker {mark} />{t.map.counted(alike.length, t.map.marks[mark])}
                    </a>
                  {/if}
                {/each}
                {#if copying.length}
                  <span class="site transfers">{t.map.transfers(copying.length, left ? bytes(left) : '')}</span>
                {/if}
              </div>
            {/if}
          </div>
        {/each}
      </div>
    </div>
  {/each}
  <div class="row legend muted">
    {#each (Object.keys(MARKS) as Mark[]).filter((mark) => marks.has(mark)) as mark (mark)}
      <span class="row tight"><Marker {mark} />{t.map.marks[mark]}</span>
    {/each}
    <span class="row tight"><Marker authority />{t.authority}</span>
  </div>
</section>

<style>
  section {
    overflow: hidden;
    border: 1px solid var(--line);
    border-radius: var(--radius);
    background: var(--surface);
    font-size: 0.8125rem;
    container-type: inline-size;
  }
  .region {
    display: grid;
    grid-template-columns: 7.75rem minmax(0, 1fr);
    padding: 0 1rem;
    border-bottom: 1px solid var(--line);
  }
  .name {
    display: grid;
    align-content: center;
    padding: 0.4rem 0.5rem 0.4rem 0;
    font-size: 0.75rem;
    overflow-wrap: anywhere;
  }
  .name a {
    color: inherit;
    font-size: 0.875rem;
    font-weight: 600;
    line-height: 1.5rem;
  }
  .line {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 0.4rem;
    margin-bottom: -1px;
    padding: 0.5rem 0;
    border-left: 3px solid var(--edge);
  }
  .branch,
  .sites,
  .site {
    display: flex;
    align-items: center;
    min-width: 0;
  }
  i {
    flex: 0 0 1.25rem;
    height: 2px;
    background: var(--edge);
  }
  .copying > i:last-of-type {
    height: 3px;
    background: repeating-linear-gradient(90deg, var(--accent) 0 4px, transparent 4px 7px);
  }
  .sites {
    flex-wrap: wrap;
    padding: 0.15rem 0.25rem;
  }
  .leaves {
    border: 1px solid var(--line);
    border-radius: var(--radius);
    background: var(--sunken);
  }
  .site {
    gap: 0.2rem;
    max-width: 100%;
    min-height: 1.6rem;
    padding: 0 0.5rem 0 0.25rem;
  }
  .site span {
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  a.site {
    color: var(--tone);
    font-weight: 600;
  }
  a[data-tone='good'] {
    color: inherit;
    font-weight: 400;
  }
  .site.hub {
    flex: none;
    min-width: min(6rem, 22cqw);
    max-width: 40%;
    padding: 0.2rem 0.7rem 0.2rem 0.45rem;
    border: 2px solid var(--edge);
    border-radius: 1rem;
    font-weight: 600;
  }
  .site.elsewhere {
    padding-left: 0.7rem;
    border-style: dashed;
    font-weight: 400;
  }
  .transfers {
    color: var(--accent);
    font-style: italic;
  }
  .legend {
    gap: 0.1rem 1rem;
    padding: 0.45rem 1rem;
    font-size: 0.75rem;
  }
  @container (width < 34rem) {
    .region {
      grid-template-columns: minmax(0, 1fr);
      padding: 0 0.75rem;
    }
    .name {
      display: flex;
      justify-content: space-between;
      align-items: baseline;
      padding: 0.35rem 0 0 0.6rem;
      border-left: 3px solid var(--edge);
    }
    .line {
      padding-top: 0.15rem;
    }
    i {
      flex-basis: 0.6rem;
    }
  }
</style>
