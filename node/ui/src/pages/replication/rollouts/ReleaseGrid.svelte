<!-- Canaries, holds and the newest releases, by region. A count opens into its sites and their reasons. -->
<script lang="ts">
  import { api, body, type Api } from '@/api/client';
  import { byName } from '@/frame/format';
  import { artifactLink, ifAdmin } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { link } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Badge, Card, Empty, Load, Shares, Status, Table, Time } from '@/parts';
  import { ListView } from '@/parts/list.svelte';
  import ListTools from '@/parts/ListTools.svelte';
  import common from '@text/frame';
  import mesh from '@text/mesh';
  import releases from '@text/releases';
  import t from '@text/rollouts';
  import { releaseLink, versionName } from '../../images/releases/releases';
  import { imageName } from '../policies';
  import RolloutBar from './RolloutBar.svelte';
  import RolloutDialog from './RolloutDialog.svelte';
  import { STATES, TONES, type Counts, type Rollout } from './rollouts';

  /** `brief` keeps the newest image of each repository, and folds away what is finished. */
  let { brief = false }: { brief?: boolean } = $props();

  type Row = { rollout: Rollout } & Partial<Api['OverrideRollout']>;
  const MOST_REGIONS = 7;
  const MOST_BRIEF = 6;

  const view = new ListView(() => ({}));
  const repository = $derived(view.search.trim() || undefined);
  const recent = resource(() => body(api.GET('/mesh/rollouts', { params: { query: { limit: 20, repository } } })), {
    topics: ['replication', 'images', 'mesh'],
    every: 5_000,
  });
  let isUnfolded = $state(false);
  let opened = $state.raw<{ row: Row; region?: string }>();

  const lacks = ({ stored, total }: Counts) => total - stored;
  const all = $derived.by((): Row[] => {
    const { rollouts = [], overrides = [] } = recent.data ?? {};
    const newest = [...Map.groupBy(rollouts, (it) => it.repository).values()].map(([first]) => first);
    return [...overrides, ...(brief ? newest : rollouts).map((rollout) => ({ rollout }))];
  });
  // A canary waits for a decision, also when all its sites serve it.
  const running = $derived(all.filter(({ rollout, at, hold }) => lacks(rollout) || (at && !hold)));
  const finished = $derived(all.filter((row) => !running.includes(row)));
  const rows = $derived(brief ? [...running.slice(0, MOST_BRIEF), ...(isUnfolded ? finished : [])] : all);
  const leftOut = $derived((brief ? Math.max(running.length - MOST_BRIEF, 0) : 0) + (recent.data?.more_overrides ?? 0));

  /** Those that lack the most come first. */
  const regions = $derived(
    [
      ...Map.groupBy(
        rows.flatMap(({ rollout }) => rollout.regions ?? []),
        ({ region }) => region,
      ),
    ]
      .map(([name, cells]) => ({ name, lacking: cells.reduce((sum, cell) => sum + lacks(cell), 0) }))
      .sort((a, b) => b.lacking - a.lacking || byName(a.name, b.name))
      .map(({ name }) => name),
  );
  const shown = $derived(regions.some(Boolean) ? regions.slice(0, MOST_REGIONS).sort(byName) : []);
</script>

{#snippet cells(row: Row)}
  {const { repository, tag, tags, digest, pushed } = $derived(row.rollout)}
  {const others = $derived(tags?.filter((it) => it !== tag) ?? [])}
  <td class="release">
    <a href={ifAdmin(row.at ? releaseLink(repository, tag!) : artifactLink(repository, digest))}>
      {imageName(repository, tag, digest)}
    </a>
    {#each others as other (other)}<Badge>{other}</Badge>{' '}{/each}
    {#if row.at}<Badge tone={row.hold ? 'neutral' : 'info'}>{releases.kinds[row.hold ? 'hold' : 'canary']}</Badge>{/if}
    <div class="muted small">
      {#if row.at}
        {t.override(versionName({ tag: tag!, versions: { [digest]: row.version_tags! } }, digest), row.at)}
      {/if}
      <Time at={pushed} otherwise="" />
    </div>
  </td>
  <td class="all"><RolloutBar rollout={row.rollout} onclick={() => (opened = { row })} /></td>
  {#each shown as region (region)}
    {const cell = $derived(row.rollout.regions?.find((it) => it.region === region))}
    <td class={{ minor: !cell || !lacks(cell) }}>
      {#if cell}
        {const worst = $derived(STATES.findLast((state) => cell[state]) ?? 'stored')}
        {const name = $derived(region || mesh.noRegion)}
        {const label = $derived(t.cell(name, cell.stored, cell.total, t.states[worst]))}
        <button aria-haspopup="dialog" aria-label={label} title={label} onclick={() => (opened = { row, region })}>
          <Status tone={TONES[worst]}><span class="region">{name}</span> {t.part(cell.stored, cell.total)}</Status>
          <Shares shares={STATES.map((state) => [TONES[state], cell[state]])} />
        </button>
      {:else}<span class="muted">{common.none}</span>{/if}
    </td>
  {/each}
{/snippet}

<Card title={t.releases} lead={brief ? undefined : t.lead}>
  {#snippet actions()}
    {#if brief && finished.length}
      <button class="small" aria-expanded={isUnfolded} onclick={() => (isUnfolded = !isUnfolded)}>
        {t.finished(finished.length)}
      </button>
    {/if}
    {#if brief}<a class="small" href={link('/replication')}>{t.more}</a>{/if}
  {/snippet}
  {#if !brief}<ListTools {view} search={t.searchRepositories} />{/if}
  <Load from={recent}>
    {#if rows.length}
      <Table
        label={t.releases}
        dense
        columns={[t.release, t.allSites, ...shown.map((region) => region || mesh.noRegion)]}
        {rows}
        key={({ rollout: { repository, tag, digest }, at }) => [repository, tag, digest, at].join(' ')}
        row={cells}
      />
      {#if leftOut || regions.length > MOST_REGIONS}
        <p class="muted small">{t.leftOut(leftOut, regions.length - MOST_REGIONS)}</p>
      {/if}
    {:else if all.length}
      <Status tone="good" wraps>{t.allFinished}</Status>
    {:else}
      <Empty text={repository ? common.noMatch : t.none}>
        {#if session.isAdmin}<a class="button" href={link('/replication', { tab: 'policies' })}>{t.policies}</a>{/if}
      </Empty>
    {/if}
  </Load>
</Card>

{#if opened}
  <RolloutDialog
    byTag
    {...opened.row.rollout}
    isOverride={!!opened.row.at}
    region={opened.region}
    onclose={() => (opened = undefined)}
  />
{/if}

<style>
  .release {
    min-width: 13rem;
    overflow-wrap: anywhere;
  }
  .release a {
    font-weight: 600;
    line-height: 1.5rem;
  }
  td button {
    display: grid;
    grid-template-columns: 1fr;
    justify-items: start;
    gap: 0.25rem;
    width: 100%;
    padding: 0;
    border: 0;
    background: none;
    line-height: 1.5rem;
  }
  td button:hover {
    color: var(--accent);
  }
  @media (width > 40rem) {
    .all {
      width: 24%;
    }
    .region {
      display: none;
    }
  }
  @media (width <= 40rem) {
    .release,
    .all {
      flex-basis: 100%;
    }
  }
</style>
