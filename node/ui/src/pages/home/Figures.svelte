<!-- The mesh in a row of numbers. -->
<script lang="ts">
  import { api, body, type Api } from '@/api/client';
  import { byName, bytes, count } from '@/frame/format';
  import { ifAdmin } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { link } from '@/frame/router.svelte';
  import { Figure } from '@/parts';
  import common from '@text/frame';
  import t from '@text/home';
  import mesh from '@text/mesh';
  import { REPLICATION_TONES, STANDINGS, type Site } from '../mesh/sites';

  interface Props {
    sites: Site[];
    standings?: Api['StandingCounts'];
    node: Pick<Api['NodeStatus'], 'counts' | 'disk'>;
  }
  let { sites, standings, node }: Props = $props();

  const summary = resource(() => body(api.GET('/mesh/summary')), { topics: ['images'] });
  const upstreams = resource(() => body(api.GET('/mesh/upstreams')), { topics: ['node'] });
  const query = { range: 'day', only_totals: true, fleet: true };
  const day = resource(() => body(api.GET('/mesh/node/series', { params: { query } })), { every: 30_000 });
  const totals = $derived(day.data?.totals);

  const isMesh = $derived(sites.length > 1);
  const states = $derived(sites.map(({ state }) => state));
  const notUpToDate = $derived(
    STANDINGS.toReversed()
      .flatMap((it) =>
        it !== 'complete' && standings?.[it] ? t.inState(standings[it], mesh.replicationStates[it]) : [],
      )
      .join(', '),
  );
  const versions = $derived(sites.flatMap(({ version }) => version ?? []));
  const tightest = $derived(
    upstreams.data
      ?.flatMap(({ name, rate_limit }) => (rate_limit ? { name, ...rate_limit } : []))
      .sort((a, b) => a.remaining - b.remaining)[0],
  );
  const period = $derived(isMesh && day.data ? t.lastDayAt(day.data.sites ?? 1, day.data.all_sites ?? 1) : t.lastDay);

  const share = (all: string[], good: string, total = all.length) =>
    t.ofAll(count(all.filter((it) => it === good).length), count(total));
  const toneOf = (all: string[], good: string, bad: string) =>
    all.includes(bad) ? 'error' : all.every((it) => it === good) ? 'good' : 'warning';
  /** "2 offline, 1 unknown". */
  const rest = (all: string[], good: string, names: Record<string, string>) =>
    [...Map.groupBy(all, (state) => state)]
      .flatMap(([state, { length }]) => (state === good ? [] : t.inState(length, names[state])))
      .join(', ');
</script>

<div class="figures" aria-busy={!totals && !day.error}>
  <Figure
    label={t.sites}
    value={share(states, 'online')}
    tone={isMesh ? toneOf(states, 'online', 'expired') : undefined}
    note={isMesh ? rest(states, 'online', mesh.states) || t.noneOffline : t.alone}
    href={link('/mesh')}
  />
  {#if isMesh}
    <Figure
      label={t.upToDate}
      tone={standings?.total ? REPLICATION_TONES[standings.state] : undefined}
      value={standings?.total ? t.ofAll(count(standings.complete), count(standings.total)) : common.none}
      note={standings?.total ? notUpToDate || t.noneBehind : t.noPolicy}
      href={standings?.total ? link('/mesh', { sort: 'replication' }) : link('/replication', { tab: 'policies' })}
    />
    {const newest = $derived([...new Set(versions)].sort(byName).at(-1) ?? common.unknown)}
    <Figure
      label={mesh.version}
      value={newest}
      note={t.atSites(share(versions, newest, sites.length))}
      href={link('/mesh', { sort: 'version' })}
    />
  {/if}
  <Figure
    label={t.images}
    value={summary.data ? count(summary.data.images) + (summary.data.more_images ? '+' : '') : common.none}
    note={t.imagesNote}
    href={ifAdmin(link('/projects'))}
  />
  {#if isMesh}
    <Figure
      label={t.betweenSites}
      value={totals ? bytes(totals.peer_bytes) : common.none}
      note={period}
      href={link('/mesh', { tab: 'links' })}
    />
  {:else}
    <Figure
      label={t.stored}
      value={bytes(node.counts.bytes)}
      note={t.free(bytes(node.disk.available))}
      href={ifAdmin(link('/storage'))}
    />
  {/if}
  <Figure
    label={t.saved}
    value={totals ? bytes(totals.cache_saved_bytes + (totals.uplink_saved_bytes ?? 0)) : common.none}
    note={period}
    href={ifAdmin(isMesh ? link('/downloads', { tab: 'traffic' }) : link('/upstreams'))}
  />
  {#if tightest && !isMesh}
    <Figure
      label={t.limit}
      value={t.pullsLeft(tightest.remaining)}
      note={tightest.name}
      href={ifAdmin(link('/upstreams'))}
    />
  {/if}
</div>

<style>
  @media (40rem < width < 82rem) {
    div {
      grid-template-columns: repeat(3, 1fr);
    }
  }
</style>
