<!-- The mesh at a glance: first what needs a person, then its figures, map and traffic. It asks no other site. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { resource } from '@/frame/resource.svelte';
  import { session } from '@/frame/session.svelte';
  import { Load, Page } from '@/parts';
  import t from '@text/home';
  import SiteMap from '../mesh/map/SiteMap.svelte';
  import { judged, watchProblems, watchSiteList } from '../mesh/sites';
  import ReleaseGrid from '../replication/rollouts/ReleaseGrid.svelte';
  import CriticalImages from './CriticalImages.svelte';
  import Figures from './Figures.svelte';
  import Problems from './Problems.svelte';
  import PushLines from './PushLines.svelte';

  const problems = watchProblems();
  const list = watchSiteList();
  const status = resource(() => body(api.GET('/mesh/node/status')), { topics: ['images', 'node'] });
  const sites = $derived(list.data?.sites.filter(({ state }) => state !== 'removed') ?? []);
  const isMesh = $derived(sites.length > 1);
  const isNew = $derived(
    session.isAdmin && !!status.data && !status.data.counts.manifests && !status.data.counts.blobs,
  );
</script>

<Page title={t.title} lead={t.lead(session.info?.site ?? '')}>
  <div class="columns">
    <div class="problems">
      <Load from={problems}>
        {#snippet children(found)}<Problems {found} />{/snippet}
      </Load>
    </div>
    <CriticalImages />
  </div>
  {#if isNew && list.data}
    {#await import('./FirstSteps.svelte') then { default: FirstSteps }}<FirstSteps {isMesh} />{/await}
    <PushLines title={t.firstPush} />
  {/if}
  {#if isMesh}<ReleaseGrid brief />{/if}

  <Load from={list}>
    <Load from={status}>
      {#snippet children(node)}
        <Figures {sites} {node} standings={list.data?.replication} />
      {/snippet}
    </Load>
    {#if isMesh}<SiteMap sites={judged(sites)} />{/if}
  </Load>

  {#await import('./Activity.svelte')}
    <div aria-busy="true"></div>
  {:then { default: Activity }}
    {#if list.data && (isMesh || !isNew)}<Activity {sites} />{/if}
  {/await}
</Page>

<style>
  .problems {
    display: grid;
    gap: 1rem;
  }
</style>
