<!-- Where people and workloads come from. -->
<script lang="ts">
  import { Page, SitePicker, Tabs } from '@/parts';
  import t from '@text/identity';
  import menu from '@text/menu';
  import SourceList from './SourceList.svelte';
  import Workloads from './Workloads.svelte';
  import WorkloadTest from './WorkloadTest.svelte';
</script>

<Page title={menu.identity} lead={t.lead}>
  {#snippet actions()}<SitePicker />{/snippet}
  <Tabs tabs={t.tabs} keep={['site']}>
    {#snippet children(tab)}
      {#if tab === 'people'}<SourceList />{:else}<Workloads /><WorkloadTest />{/if}
    {/snippet}
  </Tabs>
</Page>
