<!-- The list of sites, with actions on the selected ones. `compact` puts each site into one cell. -->
<script lang="ts">
  import { SvelteSet } from 'svelte/reactivity';
  import { bytes, dayAndTime, percent } from '@/frame/format';
  import { siteLink } from '@/frame/links';
  import { session } from '@/frame/session.svelte';
  import { Badge, Card, Empty, LocalTable, Meter, Status, Time } from '@/parts';
  import common from '@text/frame';
  import inUse from '@text/inUse';
  import t from '@text/mesh';
  import InUseFigure from './inUse/InUseFigure.svelte';
  import { labelWords } from './labels';
  import SiteActions from './SiteActions.svelte';
  import SiteReplication from './SiteReplication.svelte';
  import { healthOf, shownState, REPLICATION_TONES, STATE_TONES, type JudgedSite } from './sites';

  let { sites, compact }: { sites: JudgedSite[]; compact: boolean } = $props();

  const hasReports = $derived(sites.some((site) => site.in_use));
  const columns = $derived([
    { label: t.site, sort: 'name' },
    { label: t.state, sort: 'state' },
    { label: t.replication, sort: 'replication' },
    ...(hasReports ? [{ label: inUse.title, sort: 'use' }] : []),
    { label: t.lastSeen, sort: 'contact' },
    { label: t.version, sort: 'version' },
    { label: t.disk, sort: 'disk' },
  ]);
  const sortBy: Record<string, (site: JudgedSite) => string | number> = {
    name: ({ site }) => site,
    state: ({ state }) => Object.keys(STATE_TONES).indexOf(state),
    replication: ({ replication }) => Object.keys(REPLICATION_TONES).indexOf(replication.state),
    use: ({ in_use }) => (in_use ? in_use.figures.pullable - in_use.figures.total : 1),
    contact: ({ state, last_contact }) => (state === 'online' ? Number.MAX_VALUE : (last_contact ?? 0)),
    version: ({ version }) => version ?? '',
    disk: (site) => (healthOf(site).total ? healthOf(site).used / healthOf(site).total : -1),
  };

  const ticked = new SvelteSet<string>();
  const selectable = $derived(sites.filter(({ state }) => state !== 'removed'));
  // An action never reaches a site that the filter hides.
  const selected = $derived(selectable.filter(({ node }) => ticked.has(node)));
  const isAll = $derived(selected.length > 0 && selected.length === selectable.length);

  function selectAll(all: boolean) {
    ticked.clear();
    if (all) for (const { node } of selectable) ticked.add(node);
  }
</script>

{#snippet stateOf(site: JudgedSite)}
  <Status tone={site.tone}>{t.states[shownState(site)]}</Status>
  {#if site.removal?.compromised_since}
    <div class="muted small">{t.stolenAt}: {dayAndTime(site.removal.compromised_since)}</div>
  {/if}
  {#if site.closed}<div class="muted small" title={site.closed.note}>
      {t.closedUntil(dayAndTime(site.closed.until))}
    </div>{/if}
  {#if site.troubles.length}<div class="muted small">{site.troubles.join(', ')}</div>{/if}
{/snippet}

<Card>
  {#if session.isAdmin}
    <div class={['row spread selection', { pinned: selected.length }]}>
      <label class="row">
        <input
          type="checkbox"
          disabled={!selectable.length}
          indeterminate={selected.length > 0 && !isAll}
          bind:checked={() => isAll, selectAll}
        />
        {selected.length ? t.selected(selected.length, selectable.length) : t.selectAll(selectable.length)}
      </label>
      <SiteActions sites={selected} />
    </div>{/if}
  <LocalTable label={t.title} columns={compact ? [t.site] : columns} rows={sites} key={({ node }) => node} {sortBy}>
    {#snippet row(site)}
      <td>
        <div class="site">
          {#if session.isAdmin}
            <input
              type="checkbox"
              aria-label={t.select(site.site)}
              disabled={site.state === 'removed'}
              bind:checked={() => ticked.has(site.node), (on) => ticked[on ? 'add' : 'delete'](site.node)}
            />
          {/if}
          <div class="row tight names">
            <a href={siteLink(site.site, { node: site.state === 'removed' ? site.node : '' })}>{site.site}</a>
            {#if site.here}<Badge tone="info">{t.here}</Badge>{/if}
            {#if site.authority}<Badge tone="info">{t.authority}</Badge>{/if}
            {#if site.standing === 'suspended'}<Badge tone="warning">{t.suspended}</Badge>{/if}
            <span class="muted small labels">
              {labelWords(site.labels).join(' ')}
            </span>
          </div>
          {#if compact}
            <div class="brief">
              {@render stateOf(site)}
              {#if site.in_use}<div class="small"><InUseFigure {site} /></div>{/if}
              {#if !['complete', 'none'].includes(site.replication.state)}
                <div class="muted small">{t.replication}: {t.replicationStates[site.replication.state]}</div>
              {/if}
            </div>
          {/if}
        </div>
      </td>
      {#if !compact}
        <td>{@render stateOf(site)}</td>
        <td><SiteReplication {site} /></td>
        {#if hasReports}<td><InUseFigure {site} /></td>{/if}
        <td>
          {#if site.here}{common.none}{:else}<Time
              at={site.last_contact}
              otherwise={site.removal ? common.unknown : common.never}
            />{/if}
        </td>
        <td class={{ muted: !site.version }}>{site.version ?? common.unknown}</td>
        <td class="small">
          {const { used, total } = $derived(healthOf(site))}
          {#if total}
            <div title={t.diskUsed(bytes(used), bytes(total))}>
              <Meter value={used} max={total} text={percent(Math.round((100 * used) / total) / 100)} />
            </div>
          {:else}<span class="muted">{common.unknown}</span>{/if}
        </td>
      {/if}
    {/snippet}
    {#snippet empty()}<Empty text={common.noMatch} />{/snippet}
  </LocalTable>
</Card>

<style>
  .selection {
    min-height: 2.75rem;
    margin: -1rem -1rem -0.85rem;
    padding: 0.5rem 1rem;
    border-radius: var(--radius) var(--radius) 0 0;
  }
  .pinned {
    position: sticky;
    top: var(--bar);
    z-index: 1;
    background: var(--accent-soft);
  }
  label,
  .site {
    display: flex;
    align-items: center;
    gap: 0.75rem;
  }
  .names {
    flex: 1;
    row-gap: 0;
  }
  .names a {
    margin-right: 0.25rem;
    font-weight: 600;
  }
  .brief {
    max-width: 50%;
    text-align: end;
  }
  .labels {
    flex-basis: 100%;
    word-spacing: 0.25em;
  }
</style>
