<!-- The sites of a policy: chosen by site label or name, or typed. The node tells which sites match. -->
<script lang="ts">
  import { messageOf } from '@/frame/feedback.svelte';
  import { byName, someOf } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { Field, Status } from '@/parts';
  import words from '@text/replication';
  import { isMember, labelsOf, loadSites, type Site } from '../mesh/sites';
  import Chips from './Chips.svelte';
  import { listOf } from './form';

  let { sites, hint, text = $bindable() }: { sites: Site[]; hint?: string; text: string } = $props();

  const t = words.form;
  const labels = $derived(labelsOf(sites));
  const selectors = $derived(listOf('sites', text).map((selector) => selector.replace(/\s/g, '')));
  const byLabels = $derived(selectors.filter((selector) => selector.split('&').every((term) => labels.includes(term))));
  const others = $derived(selectors.filter((selector) => !byLabels.includes(selector)));
  const chosen = $derived([...new Set(byLabels.flatMap((selector) => selector.split('&')))]);

  /** The selectors for sites that have one of the given values of each label. */
  function combined(terms: string[]): string[] {
    const values = [...Map.groupBy(terms, (term) => term.split('=')[0]).values()];
    return values.length
      ? values.reduce((all, next) => all.flatMap((head) => next.map((term) => `${head}&${term}`)))
      : [];
  }

  // The buttons must not rewrite typed selectors that they can't express.
  const ordered = (all: string[]) =>
    all
      .map((selector) => selector.split('&').sort().join('&'))
      .sort()
      .join();
  const isExpressible = $derived(ordered(combined(chosen)) === ordered(byLabels));

  let asked = $state<string>();
  $effect(() => {
    const next = selectors.join();
    const timer = setTimeout(() => (asked = next), 200);
    return () => clearTimeout(timer);
  });
  const matching = resource(async () =>
    asked === undefined ? undefined : (await loadSites(asked || undefined)).filter(isMember),
  );

  function addSite({ currentTarget: select }: { currentTarget: HTMLSelectElement }) {
    text = [...new Set([...selectors, select.value])].join(' ');
    select.value = '';
  }
</script>

{#if labels.length}
  <Chips
    label={t.siteLabels}
    values={labels}
    disabled={!isExpressible}
    bind:chosen={() => chosen, (terms) => (text = [...combined(terms), ...others].join(' '))}
  />
{/if}
<div class="typed">
  <Field label={t.fields.sites[0]} hint={hint ?? t.fields.sites[1]} field="sites at" bind:value={text} />
  <select aria-label={t.addSite} onchange={addSite}>
    <option value="">{t.addSite}</option>
    {#each sites.map(({ site }) => site).sort(byName) as site (site)}<option>{site}</option>{/each}
  </select>
</div>
<div role="status">
  {#if matching.error}
    <Status tone="error" wraps>{messageOf(matching.error)}</Status>
  {:else if matching.data?.length}
    <Status tone="info" wraps>
      {t.matching(matching.data.length, sites.length, someOf(matching.data.map(({ site }) => site)))}
    </Status>
  {:else if matching.data}
    <Status tone="warning">{t.noneMatching}</Status>
  {/if}
</div>

<style>
  .typed {
    display: grid;
    grid-template-columns: 1fr 7.5rem;
    align-items: start;
    gap: 0.5rem;
  }
  select {
    margin-top: calc(1.5em + 0.25rem);
  }
  [role='status'] {
    min-height: 1lh;
  }
</style>
