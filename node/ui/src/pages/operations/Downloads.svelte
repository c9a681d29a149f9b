<!-- The recent downloads of a site. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { dateTime } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { Card, Load, Page, SitePicker } from '@/parts';
  import t from '@text/operations';
  import { there } from './site';
  import TransferTable from './TransferTable.svelte';

  const list = resource(() => body(api.GET('/mesh/node/transfers', there())), { topics: ['images'], every: 3_000 });
</script>

<Page title={t.downloads} lead={t.downloadsLead}>
  {#snippet actions()}<SitePicker />{/snippet}
  <Load from={list}>
    {#snippet children({ transfers, since, more })}
      <Card><TransferTable {transfers} searches /></Card>
      <p class="muted small">{t.downloadsSince(dateTime(more ? transfers.at(-1)!.at : since))}</p>
    {/snippet}
  </Load>
</Page>
