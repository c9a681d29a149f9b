<!-- The menu, made from the table of pages. -->
<script lang="ts">
  import t from '@text/frame';
  import { appearance, THEMES } from './appearance.svelte';
  import { findPage, pages } from './pages';
  import { address, link } from './router.svelte';
  import { session } from './session.svelte';

  let { onchoice }: { onchoice: () => void } = $props();

  const current = $derived(findPage(address.path)?.route);
  const groups = $derived(
    Object.entries(t.groups)
      .map(([group, label]) => ({
        label,
        entries: pages
          .flatMap(({ menu, path, audience }) =>
            menu?.group === group && session.belongsTo(audience) ? { ...menu, path } : [],
          )
          .sort((a, b) => a.order - b.order),
      }))
      .filter(({ entries }) => entries.length),
  );
</script>

<nav aria-label={t.menu}>
  <div class="pinned">
    {#each groups as { label, entries } (label)}
      <div>
        {#if label}<div class="group" aria-hidden="true">{label}</div>{/if}
        <ul aria-label={label || undefined}>
          {#each entries as entry (entry.path)}
            {const isCurrent = $derived(entry.path === (current?.under ?? current?.path))}
            <li>
              <a href={link(entry.path)} aria-current={isCurrent ? 'page' : undefined} onclick={onchoice}>
                <entry.icon />{entry.label}
              </a>
            </li>
          {/each}
        </ul>
      </div>
    {/each}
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
  .group {
    padding: 0 0.6rem 0.15rem;
    color: var(--muted);
    font-size: 0.75rem;
    font-weight: 550;
  }
  ul {
    padding: 0;
    list-style: none;
  }
  a {
    display: flex;
    align-items: center;
    gap: 0.6rem;
    padding: 0.3rem 0.6rem;
    border-radius: 6px;
    color: var(--text);
    text-decoration: none;
    outline-offset: -2px;
  }
  a :global(svg) {
    opacity: 0.75;
  }
  a:hover {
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
    a {
      padding-block: 0.55rem;
    }
  }
</style>
