<!-- Replication in the whole mesh. -->
<script lang="ts">
  import { session } from '@/frame/session.svelte';
  import { Page, Tabs } from '@/parts';
  import menu from '@text/menu';
  import t from '@text/replication';
  import OutsideRules from './OutsideRules.svelte';
  import Policies from './Policies.svelte';
  import ReleaseGrid from './rollouts/ReleaseGrid.svelte';

  const tabs: Record<string, string> = $derived(session.isAdmin ? t.tabs : { releases: t.tabs.releases });
</script>

<Page title={menu.replication} lead={t.lead}>
  <Tabs {tabs}>
    {#snippet children(tab)}
      {#if tab === 'policies'}
        <Policies />
      {:else if tab === 'outside'}
        <OutsideRules />
      {:else}
        <ReleaseGrid />
      {/if}
    {/snippet}
  </Tabs>
</Page>
