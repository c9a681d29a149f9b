<!-- Replication in the whole mesh. -->
<script lang="ts">
  import { Card, Page, Tabs } from '@/parts';
  import menu from '@text/menu';
  import t from '@text/replication';
  import rollouts from '@text/rollouts';
  import Lagging from './Lagging.svelte';
  import Matrix from './Matrix.svelte';
  import OutsideRules from './OutsideRules.svelte';
  import Policies from './Policies.svelte';
  import RecentRollouts from './rollouts/RecentRollouts.svelte';
</script>

<Page title={menu.replication} lead={t.lead}>
  <Tabs tabs={t.tabs}>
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
