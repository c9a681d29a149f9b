<!-- What each policy says of one image at one site. -->
<script lang="ts">
  import { api, body, type Api } from '@/api/client';
  import { messageOf } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { Dialog, Load, Status } from '@/parts';
  import words from '@text/replication';
  import { imageName } from './policies';

  let { image, site, onclose }: { image: Api['MatrixImage']; site: string; onclose: () => void } = $props();

  const t = words.matrix;
  const why = resource(() =>
    body(api.GET('/mesh/placement/why', { params: { query: { image: `${image.repository}@${image.digest}`, site } } })),
  );
</script>

<Dialog title={t.why(imageName(image.repository, image.tags[0], image.digest), site)} {onclose}>
  <Load from={why}>
    {#snippet children({ sites: [at] })}
      {#if at?.pushed_here}<p>{t.pushedHere}</p>{/if}
      {#each at?.reasons ?? [] as { policy, wanted, reason }, index (index)}
        <Status tone={wanted ? 'good' : 'neutral'} wraps><strong>{policy}</strong> {messageOf(reason)}</Status>
      {:else}
        <p class="muted">{t.noReason}</p>
      {/each}
    {/snippet}
  </Load>
</Dialog>
