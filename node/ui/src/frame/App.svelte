<!-- The frame around every page: menu, banners, palette, and the life of the session. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { observers } from '@/api/client';
  import t from '@text/frame';
  import { watchActivity } from './activity';
  import { applyAppearance } from './appearance.svelte';
  import Banners from './Banners.svelte';
  import CurrentPage from './CurrentPage.svelte';
  import Feedback from './Feedback.svelte';
  import { messageOf, warn } from './feedback.svelte';
  import { live } from './live.svelte';
  import Palette from './Palette.svelte';
  import { resource } from './resource.svelte';
  import { address } from './router.svelte';
  import { session } from './session.svelte';
  import Sidebar from './Sidebar.svelte';
  import TopBar from './TopBar.svelte';

  let isMenuOpen = $state(false);
  let isPaletteOpen = $state(false);
  let visibility = $state(document.visibilityState);
  let main: HTMLElement;

  const sessionState = resource(() => session.refresh(), { topics: ['access', 'session'], every: 30_000 });
  observers.unauthorized = sessionState.reload;
  observers.warned = (text) => warn(messageOf(text));
  observers.changed = () => live.reloadAll();

  $effect.pre(applyAppearance);
  $effect(() => watchActivity(() => session.user && sessionState.reload()));

  // Hidden tabs give their stream up: a browser has only six connections to a host.
  const isKnown = $derived(!!session.info || !!sessionState.error);
  const listens = $derived(visibility === 'visible' || live.expectsMove);
  $effect(() => {
    void session.identity;
    if (!listens || !isKnown) return;
    untrack(() => live.start());
    return () => live.stop();
  });

  const path = $derived(address.path);
  let shownPath = address.path;
  $effect(() => {
    if (path === shownPath) return;
    shownPath = path;
    isMenuOpen = false;
    scrollTo(0, 0);
    main.focus({ preventScroll: true });
  });

  function onkeydown(event: KeyboardEvent) {
    if (event.key.toLowerCase() === 'k' && (event.ctrlKey || event.metaKey)) {
      event.preventDefault();
      isPaletteOpen = !isPaletteOpen;
    }
  }
</script>

<svelte:window {onkeydown} />
<svelte:document bind:visibilityState={visibility} onvisibilitychange={() => document.hidden || live.reloadAll()} />

<a class="skip button" href="#content">{t.skip}</a>
<div class={['frame', { 'menu-open': isMenuOpen }]}>
  <TopBar bind:isMenuOpen onsearch={() => (isPaletteOpen = true)} />
  <Sidebar onchoice={() => (isMenuOpen = false)} />
  <main id="content" tabindex="-1" bind:this={main}>
    <Banners />
    {#if session.info}
      {#key session.identity}<CurrentPage />{/key}
    {/if}
  </main>
</div>
{#if isPaletteOpen}<Palette onclose={() => (isPaletteOpen = false)} />{/if}
<Feedback />

<style>
  .frame {
    --bar: 3.25rem;
    display: grid;
    grid-template: var(--bar) 1fr / 13.5rem minmax(0, 1fr);
    min-height: 100dvh;
  }
  main {
    display: flex;
    flex-direction: column;
    gap: 1rem;
    width: 100%;
    max-width: 88rem;
    margin: 0 auto;
    padding: 1.5rem 2rem 4rem;
  }
  .skip {
    position: fixed;
    top: 0.5rem;
    left: 0.5rem;
    z-index: 9;
  }
  .skip:not(:focus) {
    translate: 0 -4rem;
  }
  @media (max-width: 60rem) {
    .frame {
      grid-template-columns: minmax(0, 1fr);
    }
    main {
      padding: 1rem 1rem 3rem;
    }
    .frame:not(.menu-open) > :global(nav),
    .menu-open main {
      display: none;
    }
  }
</style>
