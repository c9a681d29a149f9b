<!-- A sentence that stands out. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import Status from './Status.svelte';
  import type { Tone } from './types';

  let { tone, action, children }: { tone: Tone; action?: Snippet; children: Snippet } = $props();
</script>

<div class="row spread {tone}">
  <Status {tone} wraps>{@render children()}</Status>
  {@render action?.()}
</div>

<style>
  div {
    padding: 0.6rem 0.85rem;
    border: 1px solid var(--line);
    border-radius: var(--radius);
    background: var(--sunken);
  }
  .good {
    background: var(--good-soft);
  }
  .warning {
    background: var(--warning-soft);
  }
  .error {
    background: var(--error-soft);
  }
  .info {
    background: var(--accent-soft);
  }
</style>
