<!-- Shows the data of a resource, or that it is loading, has failed or is outdated. -->
<script lang="ts" generics="T">
  import type { Snippet } from 'svelte';
  import { messageOf } from '@/frame/feedback.svelte';
  import { clockTime } from '@/frame/format';
  import { live } from '@/frame/live.svelte';
  import type { Resource } from '@/frame/resource.svelte';
  import { session } from '@/frame/session.svelte';
  import t from '@text/frame';
  import Notice from './Notice.svelte';

  let { from, children }: { from: Resource<T>; children: Snippet<[T]> } = $props();
  const mayBePrivate = $derived(!session.user && [401, 403, 404].includes(from.error?.status ?? 0));
</script>

{#if from.data !== undefined}
  {#if from.error && live.state !== 'unreachable'}
    <Notice tone="warning">{t.asOf(clockTime(from.loaded), messageOf(from.error))}</Notice>
  {/if}
  {@render children(from.data)}
{:else if from.error}
  <div role="alert" data-failed>
    <Notice tone="error">
      {mayBePrivate ? t.notFoundText : messageOf(from.error)}
      {#if mayBePrivate}{t.mayNeedSignIn}{/if}
      {#snippet action()}<button class="small" onclick={from.reload}>{t.retry}</button>{/snippet}
    </Notice>
  </div>
{:else}
  <div class="skeleton" aria-busy="true"><span class="for-readers">{t.loading}</span></div>
{/if}

<style>
  .skeleton {
    height: 5rem;
    background: repeating-linear-gradient(var(--line) 0 0.8rem, transparent 0.8rem 1.9rem);
    animation: pulse 1s 0.2s infinite alternate both;
  }
  @keyframes pulse {
    from {
      opacity: 0;
    }
    to {
      opacity: 0.7;
    }
  }
</style>
