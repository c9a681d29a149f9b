<!-- The mesh at a glance: its figures, problems, newest rollouts and traffic. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { resource } from '@/frame/resource.svelte';
  import { link } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Card, Load, Page } from '@/parts';
  import t from '@text/home';
  import rollouts from '@text/rollouts';
  import { watchProblems, watchSites } from '../mesh/sites';
  import RecentRollouts from '../replication/rollouts/RecentRollouts.svelte';
  import Figures from './Figures.svelte';
  import Problems from './Problems.svelte';
  import PushLines from './PushLines.svelte';

  const problems = watchProblems();
  const list = watchSites();
  const status = resource(() => body(api.GET('/mesh/node/status')), { topics: ['images', 'node'] });
  const sites = $derived(list.data?.filter(({ state }) => state !== 'removed') ?? []);
  const isMesh = $derived(sites.length > 1);
</script>

<Page title={t.title} lead={t.lead(session.info?.site ?? '')}>
  <Load from={list}>
    <Load from={status}>
      {#snippet children(node)}
        <Figures {sites} {node} />
      {/snippet}
    </Load>
  </Load>

  <div class="columns">
    <div class="problems">
      <Load from={problems}>
        {#snippet children(found)}<Problems {found} />{/snippet}
      </Load>
    </div>
    {#if isMesh}
      <Card title={rollouts.recent}>
        {#snippet actions()}<a class="small" href={link('/replication', { tab: 'rollouts' })}>
            {rollouts.more}
          </a>{/snippet}
        <RecentRollouts limit={4} />
      </Card>
    {/if}
  </div>

  {#if session.isAdmin && status.data && !status.data.counts.manifests && !status.data.counts.blobs}<PushLines
      title={t.firstPush}
    />{/if}

  {#await import('./Activity.svelte')}
    <div aria-busy="true"></div>
  {:then { default: Activity }}
    {#if list.data}<Activity {isMesh} />{/if}
  {/await}
</Page>

<style>
  .problems {
    display: grid;
    gap: 1rem;
  }
</style>
