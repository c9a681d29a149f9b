<!-- The filters of the map and the list. They stand in the address. -->
<script lang="ts">
  import { byName } from '@/frame/format';
  import { address, link, setQuery } from '@/frame/router.svelte';
  import { ListView } from '@/parts/list.svelte';
  import ListTools from '@/parts/ListTools.svelte';
  import common from '@text/frame';
  import t from '@text/mesh';
  import { labelsOf, withLabel, type Site } from './sites';

  let { sites }: { sites: Site[] } = $props();

  const view = new ListView(() => ({}));
  const versions = $derived([...new Set(sites.flatMap(({ version }) => version ?? []))].sort(byName));
  const choices = $derived({
    state: { ...t.states, closed: t.closed },
    replication: t.replicationStates,
    version: { ...Object.fromEntries(versions.map((version) => [version, version])), unknown: common.unknown },
  });
  const FILTERS = ['state', 'replication', 'version'] as const;

  function addLabel({ currentTarget: select }: { currentTarget: HTMLSelectElement }) {
    setQuery(withLabel(select.value));
    select.value = '';
  }
</script>

<ListTools {view} search={t.searchSites}>
  {#snippet tools()}
    {#if ['q', ...FILTERS].some(address.value)}<a href={link('/mesh')}>{t.clearFilters}</a>{/if}
    <div>
      {#each FILTERS as name (name)}
        <select
          aria-label={t[name]}
          class={{ set: address.value(name) }}
          bind:value={() => address.value(name), (value) => setQuery({ [name]: value, page: '' })}
        >
          <option value="">{t.any[name]}</option>
          {#each Object.entries(choices[name]) as [value, label] (value)}<option {value}>{label}</option>{/each}
        </select>
      {/each}
      <select aria-label={t.byLabel} onchange={addLabel}>
        <option value="">{t.byLabel}</option>
        {#each labelsOf(sites) as label (label)}<option>{label}</option>{/each}
      </select>
    </div>
  {/snippet}
</ListTools>

<style>
  div {
    display: grid;
    grid-template-columns: repeat(4, minmax(0, 10rem));
    gap: 0.5rem;
  }
  .set {
    border-color: var(--accent);
    background: var(--accent-soft);
  }
  @media (max-width: 40rem) {
    div {
      grid-template-columns: repeat(2, minmax(0, 50vw));
    }
  }
</style>
