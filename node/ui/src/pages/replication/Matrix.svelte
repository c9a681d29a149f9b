<!-- Which image is wanted and held at which site. A cell opens the reasons. -->
<script lang="ts">
  import { api, body, type Api } from '@/api/client';
  import { bytes } from '@/frame/format';
  import { artifactLink } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { address, changedLink, setQuery } from '@/frame/router.svelte';
  import { Card, Empty, Field, Load, Status, Table, Time } from '@/parts';
  import words from '@text/replication';
  import { imageName } from './policies';
  import WhyHeld from './WhyHeld.svelte';

  const t = words.matrix;
  const TONES = {
    held: 'good',
    extra: 'neutral',
    partly: 'warning',
    missing: 'warning',
    onPull: 'info',
    unknown: 'warning',
    wasHeld: 'neutral',
    unconfirmed: 'warning',
    forbidden: undefined,
    misplaced: 'error',
    unwanted: undefined,
  } as const;
  /** As many as a table can name on a phone. */
  const SITES = 8;

  const value = (name: string) => address.value(name) || undefined;
  const offset = $derived(Math.max(0, parseInt(address.value('from')) || 0));
  const matrix = resource(
    () => {
      const filters = { policy: value('policy'), repository: value('repository'), site: value('sites') };
      const query = { ...filters, after: value('after'), site_offset: offset, limit: 25 };
      return body(api.GET('/mesh/placement/matrix', { params: { query: query as never } }));
    },
    { topics: ['replication', 'access', 'images'], every: 15_000 },
  );
  const filters = $state({ repository: address.value('repository'), sites: address.value('sites') });
  let asked = $state<{ image: Api['MatrixImage']; site: string }>();

  function kindOf(cell: Api['MatrixCell']): keyof typeof TONES {
    const { wanted_by, depends_on_pulls, forbidden, held, last_known } = cell;
    if (forbidden) return held === 'whole' || held === 'partly' ? 'misplaced' : 'forbidden';
    if (!wanted_by.length) return held === 'whole' ? 'extra' : 'unwanted';
    if (last_known) return last_known.held ? 'wasHeld' : 'unconfirmed';
    if (held === 'lacks') return depends_on_pulls ? 'onPull' : 'missing';
    return ({ whole: 'held', partly: 'partly', away: 'unknown' } as const)[held];
  }

  function onsubmit(event: SubmitEvent) {
    event.preventDefault();
    setQuery({ ...filters, after: '', from: '' });
  }
</script>

<Card title={words.tabs.images}>
  <form class="row" {onsubmit}>
    <Field label={t.repository} bind:value={filters.repository} />
    <Field label={t.sites} placeholder={t.sitesHint} bind:value={filters.sites} />
    <button>{t.filter}</button>
  </form>
  <Load from={matrix}>
    {#snippet children({ sites, images, total_sites, next })}
      {const shown = $derived(sites.slice(0, SITES))}
      {#if images.length}
        <Table label={words.tabs.images} columns={[words.image, ...shown.map(({ site }) => site)]} rows={images}>
          {#snippet row(image)}
            <td>
              <a href={artifactLink(image.repository, image.digest)}>
                {imageName(image.repository, image.tags[0], image.digest)}
              </a>
              <div class="muted small">{[...image.tags.slice(1), bytes(image.bytes)].join(', ')}</div>
            </td>
            {#each shown as { site }, index (index)}
              {const kind = $derived(kindOf(image.cells[index]))}
              {const tone = $derived(TONES[kind])}
              {const last = $derived(image.cells[index].last_known)}
              <td>
                <button class="cell" aria-haspopup="dialog" onclick={() => (asked = { image, site })}>
                  {#if tone}<Status {tone}>{t.cells[kind]}</Status>{:else}<span class="muted">
                      {t.cells[kind]}
                    </span>{/if}
                </button>
                {#if last}<div class="muted small">{words.progress.lastReport} <Time at={last.as_of} /></div>{/if}
              </td>
            {/each}
          {/snippet}
        </Table>
      {:else}
        <Empty text={t.none} />
      {/if}
      {#if next || value('after') || total_sites > SITES}
        <div class="row">
          {#if value('after')}<a class="button small" href={changedLink({ after: '' })}>{t.first}</a>{/if}
          {#if next}<a class="button small" href={changedLink({ after: next })}>{t.later}</a>{/if}
          {#if offset}<a class="button small" href={changedLink({ from: offset - SITES })}>{t.earlierSites}</a>{/if}
          {#if offset + SITES < total_sites}
            <a class="button small" href={changedLink({ from: offset + SITES })}>{t.laterSites}</a>
          {/if}
        </div>
      {/if}
    {/snippet}
  </Load>
</Card>

{#if asked}<WhyHeld {...asked} onclose={() => (asked = undefined)} />{/if}

<style>
  form {
    align-items: end;
  }

  .cell {
    padding: 0;
    border: 0;
    background: none;
    box-shadow: none;
    font-weight: inherit;
  }
</style>
