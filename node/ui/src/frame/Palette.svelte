<!-- The command palette: goes to a page, project, repository or site, or changes the theme. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { Dialog } from '@/parts';
  import t from '@text/frame';
  import { appearance, THEMES } from './appearance.svelte';
  import { attempt } from './feedback.svelte';
  import { findingsLink, projectLink, repositoryLink, siteLink } from './links';
  import { pages } from './pages';
  import { resource } from './resource.svelte';
  import { go, link } from './router.svelte';
  import { session } from './session.svelte';

  let { onclose }: { onclose: () => void } = $props();

  interface Choice {
    kind: keyof typeof t.paletteKinds;
    label: string;
    /** An address, or something to do. */
    target: string | (() => void);
  }

  const MOST = 30;
  let text = $state('');
  let searched = $state('');
  let position = $state(0);
  const wanted = $derived(text.trim().toLowerCase());

  $effect(() => {
    const next = wanted;
    const timer = setTimeout(() => (searched = next), 120);
    return () => clearTimeout(timer);
  });

  const found = resource(async () =>
    searched ? body(api.GET('/search', { params: { query: { q: searched } } })) : null,
  );
  const mesh = resource(async () => (session.viewsFleet ? body(api.GET('/mesh/sites')) : null));

  const choices = $derived.by(() => {
    const all: Choice[] = [];
    for (const { menu, path, audience } of pages) {
      if (menu && session.belongsTo(audience)) all.push({ kind: 'page', label: menu.label, target: link(path) });
    }
    for (const { name } of found.data?.project ?? [])
      all.push({ kind: 'project', label: name, target: projectLink(name) });
    for (const { site } of mesh.data?.sites ?? []) all.push({ kind: 'site', label: site, target: siteLink(site) });
    for (const { repository_name: name } of found.data?.repository ?? []) {
      all.push({ kind: 'repository', label: name, target: repositoryLink(name) });
    }
    for (const theme of THEMES)
      all.push({ kind: 'theme', label: t.themes[theme], target: () => (appearance.theme = theme) });
    if (session.user) all.push({ kind: 'action', label: t.signOut, target: () => attempt(() => session.signOut()) });
    const place = ({ label }: Choice) => label.toLowerCase().indexOf(wanted);
    const rank = (choice: Choice) => (choice.label.toLowerCase() === wanted ? 0 : place(choice) ? 2 : 1);
    const matches = all.filter((choice) => place(choice) >= 0).sort((a, b) => rank(a) - rank(b));
    const q = text.trim();
    const search: Choice = { kind: 'search', label: t.searchFor(q), target: findingsLink(q) ?? link('/search', { q }) };
    return [...matches.slice(0, MOST), ...(q ? [search] : [])];
  });
  const selected = $derived(Math.min(position, choices.length - 1));

  function choose({ target }: Choice) {
    onclose();
    if (typeof target === 'string') go(target);
    else target();
  }

  function onkeydown(event: KeyboardEvent) {
    const step = { ArrowDown: 1, ArrowUp: -1, Enter: 0 }[event.key];
    if (step === undefined || !choices.length || event.isComposing) return;
    event.preventDefault();
    if (!step) return choose(choices[selected]);
    position = (selected + step + choices.length) % choices.length;
    document.getElementById(`choice-${position}`)?.scrollIntoView({ block: 'nearest' });
  }
</script>

<Dialog title={t.palette} {onclose}>
  <input
    role="combobox"
    aria-label={t.palette}
    aria-expanded={choices.length > 0}
    aria-controls="choices"
    aria-activedescendant={choices.length ? `choice-${selected}` : undefined}
    placeholder={t.paletteHint}
    autocomplete="off"
    spellcheck="false"
    bind:value={text}
    oninput={() => (position = 0)}
    {onkeydown}
  />
  <ul id="choices" role="listbox" aria-label={t.results} hidden={!choices.length}>
    {#each choices as choice, index (index)}
      <!-- svelte-ignore a11y_click_events_have_key_events (the input above has the keys) -->
      <li id="choice-{index}" role="option" aria-selected={index === selected} onclick={() => choose(choice)}>
        <span>{choice.label}</span><span class="muted small nowrap">{t.paletteKinds[choice.kind]}</span>
      </li>
    {/each}
  </ul>
</Dialog>

<style>
  ul {
    max-height: 50vh;
    padding: 0;
    overflow-y: auto;
  }
  li {
    display: flex;
    justify-content: space-between;
    gap: 1rem;
    padding: 0.45rem 0.65rem;
    border-radius: 6px;
    overflow-wrap: anywhere;
    cursor: pointer;
  }
  li:hover {
    background: var(--sunken);
  }
  li[aria-selected='true'] {
    background: var(--accent-soft);
    outline: 1px solid var(--accent);
    outline-offset: -1px;
  }
</style>
