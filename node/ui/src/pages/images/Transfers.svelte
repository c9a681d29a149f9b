<!-- A site's recent downloads of the parts of an image. -->
<script lang="ts">
  import { api, at, body } from '@/api/client';
  import { dateTime } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { Load } from '@/parts';
  import t from '@text/images';
  import TransferTable from '../operations/TransferTable.svelte';

  let { repository, digest, site }: { repository: string; digest: string; site: string } = $props();

  const found = resource(
    () => body(api.GET('/mesh/node/transfers', { params: { query: { repository, digest } }, ...at(site) })),
    { every: 5_000 },
  );
</script>

<h3>{t.sites.transfers}</h3>
<Load from={found}>
  {#snippet children({ transfers, since })}
    {#if transfers.length}
      <TransferTable {transfers} />
    {:else}
      <p class="muted">{t.sites.noTransfers(dateTime(since))}</p>
    {/if}
  {/snippet}
</Load>
