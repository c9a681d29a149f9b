<!-- A short property, such as "public". For a state that may need attention, use Status. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { Tone } from './types';

  let { tone = 'neutral', children }: { tone?: Tone; children: Snippet } = $props();
</script>

<span class={tone}>{@render children()}</span>

<style>
  span {
    display: inline-flex;
    align-items: center;
    gap: 0.3rem;
    max-width: 100%;
    padding: 0.05rem 0.45rem;
    border: 1px solid var(--line);
    border-radius: 5px;
    background: var(--sunken);
    color: var(--muted);
    font-size: 0.75rem;
    font-weight: 500;
  }
  span:not(.neutral) {
    border-color: color-mix(in srgb, currentColor 25%, transparent);
  }
  .good {
    background: var(--good-soft);
    color: var(--good);
  }
  .warning {
    background: var(--warning-soft);
    color: var(--warning);
  }
  .error {
    background: var(--error-soft);
    color: var(--error);
  }
  .info {
    background: var(--accent-soft);
    color: var(--accent);
  }
</style>
