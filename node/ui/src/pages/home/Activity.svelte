<!-- The history of figures: the sums of the fleet, or those of one site. -->
<script lang="ts">
  import { api, at, body, type Api } from '@/api/client';
  import { bytes, count } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { address, setQuery } from '@/frame/router.svelte';
  import { Card, Load } from '@/parts';
  import Chart from '@/parts/Chart.svelte';
  import t from '@text/home';
  import type { Site } from '../mesh/sites';

  /** Either the sites to add up and to choose from, or one site. */
  let { sites = [], site }: { sites?: Site[]; site?: Site } = $props();

  const MOST_OFFERED = 50;
  const typed = $derived(address.value('at'));
  const chosen = $derived(site ?? sites.find((it) => it.site === typed));
  const name = $derived(chosen?.site);
  const isMesh = $derived(sites.length !== 1);
  const fleet = $derived(isMesh && !name);
  const id = $props.id();

  const RANGES = ['hour', 'day', 'month'] as const;
  const range = $derived(RANGES.find((name) => name === address.value('range')) ?? 'hour');
  const history = resource(
    () => body(api.GET('/mesh/node/series', { params: { query: { range, fleet: fleet || undefined } }, ...at(name) })),
    // A metered site pays for each answer.
    { every: () => (chosen?.metered && !chosen.here ? 300_000 : 10_000) },
  );

  function chartsOf(series: Api['SeriesPoints'], stepSeconds: number) {
    // A site of an earlier version lacks some series.
    const lines = (names: readonly (keyof typeof t.series)[], seconds = stepSeconds) =>
      names.flatMap((name) =>
        series[name]
          ? { label: t.series[name], values: series[name].map((v) => v && (v * seconds) / stepSeconds) }
          : [],
      );
    const inBytes = { format: bytes, isBytes: true };
    const rates = { format: (value: number) => t.rate(bytes(value)), isBytes: true };
    return [
      isMesh && {
        label: fleet ? t.betweenSites : t.siteTraffic,
        ...rates,
        lines: lines(['peer_sent_bytes', 'peer_bytes'], 1),
      },
      { label: t.saved, ...rates, lines: lines(['cache_saved_bytes', 'uplink_saved_bytes'], 1) },
      { label: t.requests, format: count, lines: lines(['pulls', 'pushes', 'errors'], 60) },
      { label: t.traffic, ...rates, lines: lines(['served_bytes', 'upstream_bytes'], 1) },
      // Levels are not added up.
      !fleet && { label: t.content, ...inBytes, lines: lines(['stored_bytes']) },
      isMesh &&
        !fleet && {
          label: t.lagChart,
          format: (value: number) => t.seconds(count(value)),
          lines: lines(['lag_seconds']),
        },
    ].filter((chart) => chart !== false);
  }
</script>

<div class="row spread">
  <h2>
    {fleet
      ? t.activityOf(history.data?.sites ?? 1, history.data?.all_sites ?? sites.length)
      : name && !site
        ? t.activityAt(name)
        : t.activity}
  </h2>
  <div class="row">
    {#if sites.length > 1}
      <input
        type="search"
        list={id}
        aria-label={t.siteFilter}
        placeholder={t.allSites}
        bind:value={() => typed, (at) => setQuery({ at })}
      />
      <datalist {id}>
        {#each sites.filter((it) => it.site.includes(typed)).slice(0, MOST_OFFERED) as { site, node } (node)}
          <option value={site}></option>
        {/each}
      </datalist>
    {/if}
    <select aria-label={t.range} bind:value={() => range, (range) => setQuery({ range })}>
      {#each RANGES as name (name)}<option value={name}>{t.ranges[name]}</option>{/each}
    </select>
  </div>
</div>
<Load from={history}>
  {#snippet children({ start, step_seconds: stepSeconds, series })}
    <div class="columns">
      {#each chartsOf(series, stepSeconds) as chart (chart.label)}
        <Card title={chart.label}><Chart {start} {stepSeconds} {...chart} /></Card>
      {/each}
    </div>
  {/snippet}
</Load>

<style>
  input {
    width: 10rem;
  }
</style>
