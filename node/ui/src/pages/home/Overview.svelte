<!-- What is wrong, then the numbers, then their history. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { bytes, count, duration } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { link } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Figure, Load, Page } from '@/parts';
  import t from '@text/home';
  import { isAway, isMember, lagOf, watchProblems, watchSites } from '../mesh/sites';
  import Problems from './Problems.svelte';
  import PushLines from './PushLines.svelte';

  const problems = watchProblems();
  const mesh = watchSites();
  const node = resource(() => body(api.GET('/mesh/node/status')), { topics: ['images', 'node'] });
  const day = resource(
    () => body(api.GET('/mesh/node/series', { params: { query: { range: 'day', only_totals: true } } })),
    {
      every: 30_000,
    },
  );
  const upstreams = resource(() => body(api.GET('/mesh/upstreams')), { topics: ['node'] });

  const members = $derived(mesh.data?.sites.filter(isMember) ?? []);
  const away = $derived(members.filter(isAway).length);
  const slowest = $derived(
    members.map((site) => ({ site, lag: lagOf(site, mesh.data!) ?? -1 })).sort((a, b) => b.lag - a.lag)[0],
  );
  const tightest = $derived(
    upstreams.data
      ?.flatMap(({ name, rate_limit }) => (rate_limit ? { name, ...rate_limit } : []))
      .sort((a, b) => a.remaining - b.remaining)[0],
  );
</script>

<Page title={t.title} lead={t.lead(session.info?.site ?? '')}>
  <Load from={problems}>
    {#snippet children({ problems, more })}<Problems {problems} {more} />{/snippet}
  </Load>

  <Load from={node}>
    {#snippet children({ counts, disk })}
      {#if !counts.manifests && !counts.blobs}<PushLines title={t.firstPush} />{/if}
      <div class="figures">
        {#if mesh.data}
          <Figure
            label={t.sites}
            value={t.ofAll(count(members.filter((site) => !site.absence).length), count(members.length))}
            note={members.length < 2 ? t.alone : away ? t.away(away) : t.noneAway}
            href={link('/mesh')}
          />
        {/if}
        {#if members.length > 1 && slowest.lag >= 0}
          <Figure
            label={t.lag}
            value={duration(slowest.lag)}
            note={t.lagNote(slowest.site.site)}
            href={link('/mesh', { sort: '-lag' })}
          />
        {/if}
        <Figure
          label={t.images}
          value={count(counts.manifests)}
          note={t.imagesNote(counts.tags)}
          href={link('/projects')}
        />
        <Figure
          label={t.stored}
          value={bytes(counts.bytes)}
          note={t.free(bytes(disk.available))}
          href={link('/storage')}
        />
        {#if day.data}
          <Figure
            label={t.saved}
            value={bytes(day.data.totals.cache_saved_bytes)}
            note={t.lastDay}
            href={link('/upstreams')}
          />
          <Figure
            label={t.fromPeers}
            value={bytes(day.data.totals.peer_bytes)}
            note={t.lastDay}
            href={link('/downloads')}
          />
        {/if}
        {#if tightest}
          <Figure
            label={t.limit}
            value={t.pullsLeft(tightest.remaining)}
            note={tightest.name}
            href={link('/upstreams')}
          />
        {/if}
      </div>
    {/snippet}
  </Load>

  {#await import('./Activity.svelte')}
    <div aria-busy="true"></div>
  {:then { default: Activity }}
    <Activity />
  {/await}
</Page>
