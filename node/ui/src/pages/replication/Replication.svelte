<!-- Replication in the whole mesh. -->
<script lang="ts">
  import { session } from '@/frame/session.svelte';
  import { Card, Page, Tabs } from '@/parts';
  import menu from '@text/menu';
  import t from '@text/replication';
  import rollouts from '@text/rollouts';
  import Lagging from './Lagging.svelte';
  import Matrix from './Matrix.svelte';
  import OutsideRules from './OutsideRules.svelte';
  import Policies from './Policies.svelte';
  import RecentRollouts from './rollouts/RecentRollouts.svelte';

  const tabs: Record<string, string> = $derived(
    session.isAdmin ? t.tabs : { rollouts: t.tabs.rollouts, lagging: t.tabs.lagging },
  );
</script>

<Page title={menu.replication} lead={t.lead}>
  <Tabs {tabs}>
    {#snippet children(tab)}
      {#if tab === 'lagging'}
        <Lagging />
      {:else if tab === 'rollouts'}
        <Card title={rollouts.recent} lead={rollouts.lead}><RecentRollouts limit={20} /></Card>
      {:else if tab === 'images'}
        <Matrix />
      {:else if tab === 'outside'}
        <OutsideRules />
      {:else}
        <Policies />
      {/if}
    {/snippet}
  </Tabs>
</Page>
