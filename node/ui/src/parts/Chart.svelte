<!-- Figures over time, as lines and as a table. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import uPlot from 'uplot';
  import 'uplot/dist/uPlot.min.css';
  import { colours } from '@/frame/appearance.svelte';
  import { dateTime } from '@/frame/format';
  import t from '@text/frame';
  import Table from './Table.svelte';

  interface Props {
    label: string;
    /** The time of the first value, in milliseconds since 1970. */
    start: number;
    stepSeconds: number;
    /** At most three. A null is a time without a value. */
    lines: { label: string; values: (number | null)[] }[];
    format: (value: number) => string;
    /** Puts the marks of the axis at powers of two. */
    isBytes?: boolean;
  }
  let { label, start, stepSeconds, lines: given, format, isBytes = false }: Props = $props();

  const HEIGHT = 150;
  const TABLE_ROWS = 12;
  const FEWEST_STEPS = 30;
  const TIME_MARKS = [1, 2, 5, 10, 15, 30, 60, 180, 360, 720, 1440, 2880, 10_080, 20_160].map(
    (minutes) => minutes * 60,
  );
  let width = $state(0);
  let isTableOpen = $state(false);

  // The history of a young node fills the chart, and is not squeezed against its right edge.
  const skipped = $derived.by(() => {
    const { values } = given[0];
    return Math.max(
      0,
      Math.min(
        values.findIndex((value) => value !== null),
        values.length - FEWEST_STEPS,
      ),
    );
  });
  const lines = $derived(given.map((line) => ({ ...line, values: line.values.slice(skipped) })));
  const times = $derived(lines[0].values.map((_, index) => start / 1000 + (skipped + index) * stepSeconds));
  const data = $derived<uPlot.AlignedData>([times, ...lines.map((line) => line.values)]);
  const shown = (value: number | null | undefined) => (value == null ? t.none : format(value));
  const tick = $derived(
    new Intl.DateTimeFormat(
      t.locale,
      times.length * stepSeconds > 2 * 86_400 ? { day: 'numeric', month: 'short' } : { timeStyle: 'short' },
    ),
  );

  /** The means of equal parts of the range, newest first. */
  const means = $derived.by(() => {
    const size = Math.ceil(times.length / TABLE_ROWS);
    const mean = (values: number[]) => (values.length ? values.reduce((a, b) => a + b) / values.length : null);
    return times
      .flatMap((time, from) =>
        from % size
          ? []
          : { time, values: lines.map((line) => mean(line.values.slice(from, from + size).filter((v) => v !== null))) },
      )
      .reverse();
  });

  function draw(element: HTMLElement) {
    const colour = colours('accent', 'second', 'warning', 'muted', 'line');
    const strokes = [colour.accent, colour.second, colour.warning];
    const axis = { stroke: colour.muted, font: `11px ${getComputedStyle(element).fontFamily}`, ticks: { show: false } };
    const options = (): uPlot.Options => ({
      width,
      height: HEIGHT,
      cursor: { drag: { x: false }, y: false },
      scales: { y: { range: (_, __, max) => [0, Math.max(max * 1.1, isBytes ? 1024 : 1)] } },
      axes: [
        {
          ...axis,
          size: 24,
          space: 70,
          incrs: TIME_MARKS,
          grid: { show: false },
          values: (_, marks) => marks.map((mark) => tick.format(mark * 1000)),
        },
        {
          ...axis,
          size: 68,
          grid: { stroke: colour.line, width: 1 },
          incrs: isBytes ? Array.from({ length: 52 }, (_, power) => 2 ** power) : undefined,
          values: (_, marks) => marks.map(format),
        },
      ],
      series: [
        { label: t.time, value: (_, time) => (time ? tick.format(time * 1000) : t.none) },
        ...lines.map((line, index) => ({
          label: line.label,
          stroke: strokes[index],
          fill: index ? undefined : strokes[index].replace('rgb(', 'rgba(').replace(')', ', 0.12)'),
          dash: [[], [5, 3], [2, 2]][index],
          width: 1.5,
          points: { size: 4, fill: strokes[index], space: 12 },
          value: (_: uPlot, value: number | null) => shown(value),
        })),
      ],
    });
    const plot = untrack(() => new uPlot(options(), data, element));
    $effect(() => plot.setData(data));
    $effect(() => plot.setSize({ width, height: HEIGHT }));
    return () => plot.destroy();
  }
</script>

<div class="plot" role="img" aria-label={label} bind:clientWidth={width} {@attach draw}></div>
<details class="small" bind:open={isTableOpen}>
  <summary>{t.showTable}</summary>
  {#if isTableOpen}
    <Table {label} columns={[t.time, ...lines.map(({ label }) => ({ label, end: true }))]} rows={means}>
      {#snippet row({ time, values })}
        <td>{dateTime(time * 1000)}</td>
        {#each values as value, index (index)}<td class="end">{shown(value)}</td>{/each}
      {/snippet}
    </Table>
  {/if}
</details>

<style>
  .plot {
    min-height: 11rem;
    overflow: hidden;
  }
  .plot :global(.uplot) {
    font-family: inherit;
  }
  .plot :global(.u-legend) {
    margin: 0;
    color: var(--muted);
    font-size: 0.75rem;
    text-align: start;
  }
  .plot :global(.u-legend .u-series:first-child .u-marker),
  .plot:not(:hover) :global(.u-legend .u-series:first-child),
  .plot:not(:hover) :global(.u-legend .u-value),
  .plot:not(:hover) :global(.u-legend th::after) {
    display: none;
  }
  .plot :global(.u-legend th) {
    font-weight: 500;
  }
  .plot :global(.u-legend .u-marker) {
    height: 0;
    border-bottom-width: 0 !important;
  }
</style>
