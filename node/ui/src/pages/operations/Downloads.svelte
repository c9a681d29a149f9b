<!-- The recent downloads of a site, and its traffic. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { dateTime } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { Card, Load, Page, SitePicker, Tabs } from '@/parts';
  import t from '@text/operations';
  import { there } from './site';
  import Traffic from './Traffic.svelte';
  import TransferTable from './TransferTable.svelte';

  const list = resource(() => body(api.GET('/mesh/node/transfers', there())), { topics: ['images'], every: 3_000 });
</script>

<Page title={t.downloads} lead={t.downloadsLead}>
  {#snippet actions()}<SitePicker />{/snippet}
  <Tabs tabs={t.downloadTabs} keep={['site']}>
    {#snippet children(tab)}
      {#if tab === 'traffic'}
        <Traffic />
      {:else}
        <Load from={list}>
          {#snippet children({ transfers, since, more })}
            <Card><TransferTable {transfers} searches /></Card>
            <p class="muted small">{t.downloadsSince(dateTime(more ? transfers.at(-1)!.at : since))}</p>
          {/snippet}
        </Load>
      {/if}
    {/snippet}
  </Tabs>
</Page>
