<!-- The menu, made from the table of pages. -->
<script lang="ts">
  import ChevronRight from '@lucide/svelte/icons/chevron-right';
  import t from '@text/frame';
  import { appearance, THEMES } from './appearance.svelte';
  import { findPage, pages } from './pages';
  import { address, link } from './router.svelte';
  import { session } from './session.svelte';

  let { onchoice }: { onchoice: () => void } = $props();

  const current = $derived(findPage(address.path)?.route);
  const currentPath = $derived(current?.under ?? current?.path);
  const entriesOf = (group?: string) =>
    pages
      .flatMap(({ menu, path, audience }) =>
        menu && menu.group === group && session.belongsTo(audience) ? { ...menu, path } : [],
      )
      .sort((a, b) => a.order - b.order);
</script>

{#snippet list(entries: ReturnType<typeof entriesOf>, label?: string)}
  <ul aria-label={label}>
    {#each entries as entry (entry.path)}
      <li>
        <a href={link(entry.path)} aria-current={entry.path === currentPath ? 'page' : undefined} onclick={onchoice}>
          <entry.icon />{entry.label}
        </a>
      </li>
    {/each}
  </ul>
{/snippet}

<nav aria-label={t.menu}>
  <div class="pinned">
    {@render list(entriesOf())}
    <div>
      {#each Object.entries(t.groups) as [group, label] (group)}
        {const entries = $derived(entriesOf(group))}
        {const isCurrent = $derived(entries.some(({ path }) => path === currentPath))}
        {#if entries.length}
          <details {@attach (details) => void (details.open = isCurrent)}>
            <summary><ChevronRight />{label}</summary>
            {@render list(entries, label)}
          </details>
        {/if}
      {/each}
    </div>
    <div class="foot stack tight">
      <select aria-label={t.theme} bind:value={appearance.theme}>
        {#each THEMES as theme (theme)}<option value={theme}>{t.themes[theme]}</option>{/each}
      </select>
      {#if session.info?.version}<span class="muted">{t.product} {session.info.version}</span>{/if}
    </div>
  </div>
</nav>

<style>
  nav {
    border-right: 1px solid var(--line);
    background: var(--surface);
  }
  .pinned {
    position: sticky;
    top: var(--bar);
    display: flex;
    flex-direction: column;
    gap: 0.8rem;
    height: calc(100dvh - var(--bar));
    padding: 0.8rem 0.6rem;
    overflow-y: auto;
  }
  details ul {
    margin: 0 0 0.4rem 0.75rem;
  }
  [open] summary :global(svg) {
    rotate: 90deg;
  }
  ul {
    padding: 0;
    list-style: none;
  }
  a,
  summary {
    display: flex;
    align-items: center;
    gap: 0.6rem;
    padding: 0.38rem 0.6rem;
    border-radius: 6px;
    color: var(--text);
    text-decoration: none;
    outline-offset: -2px;
  }
  a :global(svg) {
    opacity: 0.75;
  }
  summary {
    color: var(--muted);
  }
  a:hover,
  summary:hover {
    background: var(--sunken);
  }
  a[aria-current] {
    background: var(--accent-soft);
    color: var(--accent);
    font-weight: 600;
  }
  .foot {
    margin-top: auto;
    padding: 0 0.5rem;
    font-size: 0.75rem;
  }
  select {
    min-height: 1.75rem;
  }
  @media (max-width: 60rem) {
    a,
    summary {
      padding-block: 0.55rem;
    }
  }
</style>
