<!-- Counts as one bar, with a cell for each item while they are few. Give the numbers as text beside it. -->
<script lang="ts">
  import type { Tone } from './types';

  let { shares }: { shares: [Tone, number][] } = $props();

  const MOST_CELLS = 50;
  const CELL_PIXELS = 7;
  let width = $state(0);
  const total = $derived(shares.reduce((sum, [, number]) => sum + number, 0));
  const cells = $derived(
    total > Math.min(MOST_CELLS, width / CELL_PIXELS)
      ? shares.filter(([, number]) => number)
      : shares.flatMap(([tone, number]) => Array<[Tone, number]>(number).fill([tone, 1])),
  );
</script>

<span aria-hidden="true" bind:clientWidth={width}>
  {#each cells as [tone, number], index (index)}<i data-tone={tone} style:flex-grow={number}></i>{/each}
</span>

<style>
  span {
    display: flex;
    gap: 2px;
    width: 100%;
    height: 0.5rem;
    contain: inline-size;
    overflow: hidden;
  }
  i {
    flex-basis: 4px;
    border-radius: 2px;
    background: var(--fill);
    transition: background 0.4s;
  }
</style>
