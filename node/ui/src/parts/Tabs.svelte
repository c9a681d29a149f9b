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
    /** Views that share one tab, by its label. They are offered in a second row. */
    sections?: Record<string, NoInfer<Key>[]>;
    children: Snippet<[Key]>;
  }
  let { tabs, keep = [], sections = {}, children }: Props = $props();

  const keys = $derived((Object.keys(tabs) as Key[]).filter((key) => tabs[key]));
  const current = $derived(keys.find((key) => key === address.value('tab')) ?? keys[0]);
  const kept = $derived(Object.fromEntries(keep.map((name) => [name, address.value(name)])));
  const sectionOf = (key: Key) => Object.keys(sections).find((label) => sections[label].includes(key));
  const shown = $derived(Map.groupBy(keys, (key) => sectionOf(key) ?? tabs[key]));
  const siblings = $derived(shown.get(sectionOf(current)) ?? []);
  const linkTo = (key: Key) => link(decodeURIComponent(address.path), { ...kept, tab: key === keys[0] ? '' : key });
</script>

<nav aria-label={t.tabs} hidden={keys.length < 2}>
  <div class="tabs">
    {#each shown as [label, views] (views[0])}
      <a href={linkTo(views[0])} aria-current={views.includes(current) ? 'page' : undefined}>{label}</a>
    {/each}
  </div>
  {#if siblings.length > 1}
    <div class="row tight">
      {#each siblings as key (key)}
        <a href={linkTo(key)} aria-current={key === current ? 'page' : undefined}>{tabs[key]}</a>
      {/each}
    </div>
  {/if}
</nav>
{#key current}{@render children(current)}{/key}

<style>
  .tabs {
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
  .row {
    margin-top: 0.75rem;
  }
  .row a {
    padding: 0.25rem 0.7rem;
    border: 0;
    border-radius: 6px;
  }
  .row a[aria-current] {
    background: var(--accent-soft);
    color: var(--accent);
  }
</style>
