<!-- The inbox of conflicts between sites. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { resource } from '@/frame/resource.svelte';
  import { Card, Empty, Load, Page } from '@/parts';
  import words from '@text/images';
  import Conflict from './Conflict.svelte';

  const t = words.conflicts;
  const SHOWN = 50;
  const found = resource(() => body(api.GET('/mesh/node/conflicts')), { topics: ['mesh', 'images', 'access'] });
</script>

<Page title={t.title} lead={t.lead}>
  <Load from={found}>
    {#snippet children(conflicts)}
      {#each conflicts.slice(0, SHOWN) as conflict, index (conflict.heads[0]?.record ?? index)}
        <Conflict {conflict} />
      {:else}
        <Card><Empty text={t.none} /></Card>
      {/each}
      {#if conflicts.length > SHOWN}<p class="muted">{t.more(conflicts.length - SHOWN)}</p>{/if}
    {/snippet}
  </Load>
</Page>
