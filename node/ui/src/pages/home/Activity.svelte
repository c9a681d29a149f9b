<!-- The history of a node's figures. -->
<script lang="ts">
  import { api, at, body } from '@/api/client';
  import { bytes, count } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { address, setQuery } from '@/frame/router.svelte';
  import { Card, Load } from '@/parts';
  import Chart from '@/parts/Chart.svelte';
  import t from '@text/home';

  let { site }: { site?: string } = $props();

  const RANGES = ['hour', 'day', 'month'] as const;
  const range = $derived(RANGES.find((name) => name === address.value('range')) ?? 'hour');
  const history = resource(() => body(api.GET('/mesh/node/series', { params: { query: { range } }, ...at(site) })), {
    every: 10_000,
  });
</script>

<div class="row spread">
  <h2>{t.activity}</h2>
  <select aria-label={t.range} bind:value={() => range, (range) => setQuery({ range })}>
    {#each RANGES as name (name)}<option value={name}>{t.ranges[name]}</option>{/each}
  </select>
</div>
<Load from={history}>
  {#snippet children({ start, step_seconds: stepSeconds, series })}
    {const rate = (values: (number | null)[], seconds: number) => values.map((v) => v && (v * seconds) / stepSeconds)}
    <div class="columns">
      <Card title={t.requests}>
        <Chart
          label={t.requests}
          {start}
          {stepSeconds}
          format={count}
          lines={[
            { label: t.pulls, values: rate(series.pulls, 60) },
            { label: t.pushes, values: rate(series.pushes, 60) },
            { label: t.errors, values: rate(series.errors, 60) },
          ]}
        />
      </Card>
      <Card title={t.traffic}>
        <Chart
          label={t.traffic}
          {start}
          {stepSeconds}
          format={bytes}
          isBytes
          lines={[
            { label: t.served, values: rate(series.served_bytes, 1) },
            { label: t.peers, values: rate(series.peer_bytes, 1) },
            { label: t.upstreams, values: rate(series.upstream_bytes, 1) },
          ]}
        />
      </Card>
      <Card title={t.content}>
        <Chart
          label={t.content}
          {start}
          {stepSeconds}
          format={bytes}
          isBytes
          lines={[{ label: t.stored, values: series.stored_bytes }]}
        />
      </Card>
      <Card title={t.lagChart}>
        <Chart
          label={t.lagChart}
          {start}
          {stepSeconds}
          format={(value) => t.seconds(count(value))}
          lines={[{ label: t.lag, values: series.lag_seconds }]}
        />
      </Card>
    </div>
  {/snippet}
</Load>
