<!-- Which sites hold an image, and where a site got it from. -->
<script lang="ts">
  import { address } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Card, SitePicker } from '@/parts';
  import words from '@text/images';
  import Contents from './Contents.svelte';
  import Holders from './Holders.svelte';
  import type { Place } from './image';
  import NextPull from './NextPull.svelte';
  import Origins from './Origins.svelte';
  import Transfers from './Transfers.svelte';

  /** `image` is the chosen platform of `digest`, or the same. */
  let { place, image, ...names }: { place: Place; digest: string; image: string; tag?: string } = $props();

  const t = words.sites;
  const { digest, tag } = $derived(names);
  const repository = $derived(place.repository);
  const site = $derived(session.isAdmin ? address.value('site') : '');
</script>

<Card title={t.origins} lead={t.originsLead}>
  {#snippet actions()}<SitePicker />{/snippet}
  {#key site}
    <Contents {repository} digest={image} {site} every={5_000}>
      {#snippet children({ layers })}<Origins {layers} />{/snippet}
    </Contents>
    {#if session.isAdmin}<Transfers {repository} {digest} {site} />{/if}
  {/key}
</Card>
{#if place.isCache}
  {#if tag}<NextPull {repository} {tag} />{/if}
{:else if session.user}
  <Holders {repository} {digest} />
{/if}
