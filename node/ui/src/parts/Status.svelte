<!-- A state, told by colour, shape and text together. -->
<script lang="ts">
  import CircleCheck from '@lucide/svelte/icons/circle-check';
  import CircleDashed from '@lucide/svelte/icons/circle-dashed';
  import Info from '@lucide/svelte/icons/info';
  import OctagonX from '@lucide/svelte/icons/octagon-x';
  import TriangleAlert from '@lucide/svelte/icons/triangle-alert';
  import type { Snippet } from 'svelte';
  import type { Tone } from './types';

  /** `wraps` is for whole sentences. */
  let { tone, wraps = false, children }: { tone: Tone; wraps?: boolean; children: Snippet } = $props();

  const icons = { good: CircleCheck, warning: TriangleAlert, error: OctagonX, info: Info, neutral: CircleDashed };
  const Icon = $derived(icons[tone]);
</script>

<span class={['status', { wraps }]} data-tone={tone}><Icon /><span>{@render children()}</span></span>

<style>
  .status {
    display: inline-flex;
    align-items: baseline;
    gap: 0.4rem;
    white-space: nowrap;
  }
  .wraps {
    gap: 0.55rem;
    white-space: normal;
    overflow-wrap: anywhere;
  }
  .status > :global(svg) {
    align-self: start;
    height: 1lh;
    color: var(--tone);
  }
</style>
