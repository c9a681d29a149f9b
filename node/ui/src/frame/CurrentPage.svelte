<!-- The page that the address names, or the reason why it is not shown. -->
<script lang="ts">
  import { on } from 'svelte/events';
  import { Empty, Page } from '@/parts';
  import t from '@text/frame';
  import { messageOf } from './feedback.svelte';
  import { live } from './live.svelte';
  import { findPage } from './pages';
  import { address, link } from './router.svelte';
  import { session } from './session.svelte';
  import SignIn from './SignIn.svelte';

  const path = $derived(address.path);
  const found = $derived(findPage(path));

  // A browser does not try again to load a script that it failed to get, so the node's return takes a reload.
  let lacksScript = false;
  let wasUnreachable = false;
  $effect(() => on(window, 'vite:preloadError', () => (lacksScript = true)));
  $effect(() => {
    if (live.state !== 'unreachable' && wasUnreachable && lacksScript) location.reload();
    wasUnreachable = live.state === 'unreachable';
  });
</script>

{#snippet failed(error: unknown)}
  <Page title={t.pageFailed}>
    <Empty text={messageOf(error)}>
      <button class="primary" onclick={() => location.reload()}>{t.reloadPage}</button>
    </Empty>
  </Page>
{/snippet}

{#key path}
  {#if !found}
    <Page title={t.notFound}>
      <Empty text={t.notFoundText}><a class="button" href={link('/')}>{t.goHome}</a></Empty>
    </Page>
  {:else if session.belongsTo(found.route.audience) && !session.expired}
    <svelte:boundary {failed}>
      {#await found.route.load()}
        <div aria-busy="true"></div>
      {:then { default: Content }}
        <div class="stack" data-route={found.route.path}><Content {...found.values} /></div>
      {:catch error}
        {@render failed(error)}
      {/await}
    </svelte:boundary>
  {:else if session.user}
    <Page title={t.notAllowed}><Empty text={t.notAllowedText} /></Page>
  {:else}
    <SignIn />
  {/if}
{/key}
