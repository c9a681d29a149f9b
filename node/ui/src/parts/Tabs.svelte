<!-- The views of a page. The chosen one stands in the address, and its key is given to the content. -->
<script lang="ts" generics="Key extends string">
  import type { Snippet } from 'svelte';
  import { address, link } from '@/frame/router.svelte';
  import t from '@text/frame';

  interface Props {
    /** Labels by key, in order. A tab without a label is left out. */
    tabs: Record<Key, string | false | undefined>;
    /** Values of the query that stay when the tab changes. */
    keep?: string[];
    children: Snippet<[Key]>;
  }
  let { tabs, keep = [], children }: Props = $props();

  const keys = $derived((Object.keys(tabs) as Key[]).filter((key) => tabs[key]));
  const current = $derived(keys.find((key) => key === address.value('tab')) ?? keys[0]);
  const kept = $derived(Object.fromEntries(keep.map((name) => [name, address.value(name)])));
</script>

<nav aria-label={t.tabs} hidden={keys.length < 2}>
  {#each keys as key, index (key)}
    <a
      href={link(decodeURIComponent(address.path), { ...kept, tab: index ? key : '' })}
      aria-current={key === current ? 'page' : undefined}
    >
      {tabs[key]}
    </a>
  {/each}
</nav>
{#key current}{@render children(current)}{/key}

<style>
  nav:not([hidden]) {
    display: flex;
    flex-wrap: wrap;
    gap: 0 1.35rem;
    border-bottom: 1px solid var(--line);
  }
  a {
    margin-bottom: -1px;
    padding: 0.45rem 0;
    border-bottom: 2px solid transparent;
    color: var(--muted);
    font-weight: 500;
    text-decoration: none;
  }
  a:hover,
  a[aria-current] {
    color: var(--text);
  }
  a[aria-current] {
    border-color: var(--accent);
  }
</style>
