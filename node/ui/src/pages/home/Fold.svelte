<!-- One line of the list of problems, which unfolds. -->
<script lang="ts">
  import ChevronDown from '@lucide/svelte/icons/chevron-down';
  import type { Snippet } from 'svelte';
  import { Status, type Tone } from '@/parts';

  let {
    tone,
    open = false,
    line,
    children,
  }: { tone: Tone; open?: boolean; line: Snippet; children: Snippet } = $props();
</script>

<li>
  <details bind:open>
    <summary><Status {tone} wraps>{@render line()}</Status><ChevronDown /></summary>
    <div class="stack tight">{@render children()}</div>
  </details>
</li>

<style>
  li {
    border-top: 1px solid var(--line);
  }
  summary {
    display: flex;
    justify-content: space-between;
    gap: 0.5rem;
    padding: 0.6rem 0;
    color: inherit;
  }
  summary:hover {
    color: var(--accent);
  }
  summary > :global(svg) {
    height: 1lh;
    color: var(--muted);
  }
  [open] > summary > :global(svg) {
    rotate: 180deg;
  }
  div {
    max-width: 52rem;
    padding: 0 0 0.75rem 1.55rem;
    overflow-wrap: anywhere;
  }
</style>
