<!-- The history of a node's figures. -->
<script lang="ts">
  import { api, at, body, type Api } from '@/api/client';
  import { bytes, count } from '@/frame/format';
  import { siteLink } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { address, setQuery } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Card, Load } from '@/parts';
  import Chart from '@/parts/Chart.svelte';
  import t from '@text/home';
  import { SAVINGS } from './totals';

  let { site, isMesh = true }: { site?: string; isMesh?: boolean } = $props();

  /** The home page of a mesh has only the charts about the mesh. */
  const isBrief = $derived(isMesh && !site);
  const here = $derived(session.info?.site ?? '');

  const RANGES = ['hour', 'day', 'month'] as const;
  const range = $derived(RANGES.find((name) => name === address.value('range')) ?? 'hour');
  const history = resource(() => body(api.GET('/mesh/node/series', { params: { query: { range } }, ...at(site) })), {
    every: 10_000,
  });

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
      isMesh && { label: t.siteTraffic, ...rates, lines: lines(['peer_sent_bytes', 'peer_bytes'], 1) },
      { label: t.saved, ...rates, lines: lines(SAVINGS, 1) },
      { label: t.requests, format: count, lines: lines(['pulls', 'pushes', 'errors'], 60) },
      { label: t.traffic, ...rates, lines: lines(['served_bytes', 'upstream_bytes'], 1) },
      { label: t.content, ...inBytes, lines: lines(['stored_bytes']) },
      isMesh && {
        label: t.lagChart,
        format: (value: number) => t.seconds(count(value)),
        lines: lines(['lag_seconds']),
      },
    ].filter((chart) => chart !== false);
  }
</script>

<div class="row spread">
  <div class="row">
    <h2>{isBrief ? t.activityAt(here) : t.activity}</h2>
    {#if isBrief}<a class="small" href={siteLink(here, { tab: 'activity' })}>{t.allCharts}</a>{/if}
  </div>
  <select aria-label={t.range} bind:value={() => range, (range) => setQuery({ range })}>
    {#each RANGES as name (name)}<option value={name}>{t.ranges[name]}</option>{/each}
  </select>
</div>
<Load from={history}>
  {#snippet children({ start, step_seconds: stepSeconds, series })}
    <div class="columns">
      {#each chartsOf(series, stepSeconds).slice(0, isBrief ? 2 : undefined) as chart (chart.label)}
        <Card title={chart.label}><Chart {start} {stepSeconds} {...chart} /></Card>
      {/each}
    </div>
  {/snippet}
</Load>
