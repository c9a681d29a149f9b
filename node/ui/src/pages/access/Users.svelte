<!-- Users and groups. -->
<script lang="ts">
  import { Card, Page, Tabs } from '@/parts';
  import t from '@text/access';
  import menu from '@text/menu';
  import GroupTable from './GroupTable.svelte';
  import UserTable from './UserTable.svelte';
</script>

<Page title={menu.users} lead={t.users.lead}>
  <Tabs tabs={{ users: t.users.tab, groups: t.groups.tab }}>
    {#snippet children(tab)}
      <Card>
        {#if tab === 'users'}<UserTable />{:else}<GroupTable />{/if}
      </Card>
    {/snippet}
  </Tabs>
</Page>
