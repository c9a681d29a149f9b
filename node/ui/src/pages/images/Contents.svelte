<!-- Loads a manifest with its configuration and layers, or says that it is out of reach. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { Api } from '@/api/client';
  import { messageOf } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { address, changedLink } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Load, Notice } from '@/parts';
  import t from '@text/images';
  import { loadContents } from './image';

  interface Props {
    repository: string;
    digest: string;
    /** Another site to ask. */
    site?: string;
    /** For views of what the site stores, which a pull changes without an event. */
    every?: number;
    children: Snippet<[Api['ImageContents']]>;
  }
  let { children, every, ...asked }: Props = $props();

  // The properties are read from objects that are replaced at each reload.
  const { repository, digest, site } = $derived(asked);
  // svelte-ignore state_referenced_locally (a view keeps its interval)
  const contents = resource(() => loadContents(repository, digest, site), { topics: ['images', 'mesh'], every });
</script>

{#if !contents.data && !site && contents.error?.status === 503}
  <Notice tone="warning">
    {t.artifact.outOfReach}
    <span class="muted">{messageOf(contents.error)}</span>
    {#snippet action()}
      {#if session.user && address.value('tab') !== 'sites'}
        <a class="button small" href={changedLink({ tab: 'sites' })}>{t.artifact.whoHolds}</a>
      {/if}
    {/snippet}
  </Notice>
{:else}
  <Load from={contents} {children} />
{/if}
