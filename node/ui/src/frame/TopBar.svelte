<!-- The bar above all pages: where you are, search, the state of the connection, and who you are. -->
<script lang="ts">
  import LogOut from '@lucide/svelte/icons/log-out';
  import Menu from '@lucide/svelte/icons/menu';
  import Search from '@lucide/svelte/icons/search';
  import logo from '@/logo.svg';
  import { Status } from '@/parts';
  import t from '@text/frame';
  import { attempt } from './feedback.svelte';
  import { live } from './live.svelte';
  import { address, changedLink, link } from './router.svelte';
  import { session } from './session.svelte';

  let { isMenuOpen = $bindable(), onsearch }: { isMenuOpen: boolean; onsearch: () => void } = $props();

  const tones = { connecting: 'neutral', streaming: 'good', polling: 'good', unreachable: 'error' } as const;
</script>

<header>
  <button class="icon menu" aria-label={t.menu} aria-expanded={isMenuOpen} onclick={() => (isMenuOpen = !isMenuOpen)}>
    <Menu />
  </button>
  <a class="brand" href={link('/')}>
    <img src={logo} alt="" width="24" height="24" /><span class="wide">{t.product}</span>
  </a>
  {#if session.info?.site}<span class="site" title={t.thisSite}>{session.info.site}</span>{/if}
  <button class="search" onclick={onsearch} aria-keyshortcuts="Control+K Meta+K">
    <Search /><span class="wide">{t.palette}</span><kbd class="wide" aria-hidden="true">{t.paletteKeys}</kbd>
  </button>
  <span class="wide" data-live={live.state}><Status tone={tones[live.state]}>{t.live[live.state]}</Status></span>
  {#if session.user}
    <a class="user" href={link('/account')} title={t.account}>{session.user.name}</a>
    <button class="icon" aria-label={t.signOut} title={t.signOut} onclick={() => attempt(() => session.signOut())}>
      <LogOut />
    </button>
  {:else if session.info && address.path !== '/sign-in'}
    <a class="button small primary" href={link('/sign-in', { next: changedLink({}) })}>{t.signIn}</a>
  {/if}
</header>

<style>
  header {
    position: sticky;
    top: 0;
    z-index: 5;
    grid-column: 1 / -1;
    display: flex;
    align-items: center;
    gap: 0.85rem;
    height: var(--bar);
    padding: 0 1.1rem;
    border-bottom: 1px solid var(--line);
    background: var(--surface);
  }
  .brand {
    display: flex;
    align-items: center;
    gap: 0.55rem;
    color: var(--text);
    font-size: 1rem;
    font-weight: 650;
    text-decoration: none;
  }
  .site,
  .user {
    max-width: 14rem;
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  .site {
    padding-left: 0.85rem;
    border-left: 1px solid var(--line);
    color: var(--muted);
  }
  .user {
    padding: 0.25rem 0;
    color: var(--text);
    font-weight: 500;
  }
  .search {
    margin-left: auto;
    background: var(--page);
    color: var(--muted);
    font-weight: 400;
  }
  kbd {
    margin-left: 3rem;
    font: 0.75rem var(--sans);
  }
  .menu {
    display: none;
  }
  @media (max-width: 60rem) {
    .menu {
      display: inline-flex;
    }
  }
  @media (max-width: 46rem) {
    header {
      gap: 0.5rem;
      padding: 0 0.6rem;
    }
    .site {
      padding-left: 0;
      border: 0;
    }
    .search {
      padding: 0 0.5rem;
    }
    .wide {
      position: absolute;
      width: 1px;
      margin: 0;
      overflow: hidden;
      clip-path: inset(50%);
    }
  }
</style>
