<!-- The symbol of a site's state, by shape and colour. An authority has a ring. -->
<script lang="ts">
  import { MARKS, type Mark } from '../sites';

  let { mark, authority = false }: { mark?: Mark; authority?: boolean } = $props();

  const CIRCLE = 'M0-6A6 6 0 1 0 0 6 6 6 0 1 0 0-6';
  const CROSS = 'M-5-5 5 5M5-5-5 5';
  const SHAPES = {
    error: 'M-6-6H6V6H-6z',
    offline: CROSS,
    warning: 'M0-7 7 5H-7z',
    behind: 'M0-7 7 0 0 7-7 0z',
    unknown: CIRCLE,
    copying: 'M0-6V6M-5 1 0 6 5 1',
    closed: 'M-6 0H6',
    good: CIRCLE,
  };
</script>

<svg viewBox="-12 -12 24 24" data-tone={mark && MARKS[mark]} aria-hidden="true">
  {#if authority}<circle r="11" />{/if}
  {#if mark}<path class={mark} d={SHAPES[mark]} />{/if}
</svg>

<style>
  svg {
    width: 1.15rem;
    height: 1.15rem;
    fill: var(--fill);
    stroke-width: 1.6;
    stroke-linecap: round;
    stroke-linejoin: round;
  }
  circle {
    fill: none;
    stroke: var(--accent);
  }
  .offline,
  .copying,
  .closed,
  .unknown {
    fill: none;
    stroke: var(--tone);
  }
  .offline,
  .copying,
  .closed {
    stroke-width: 3;
  }
</style>
