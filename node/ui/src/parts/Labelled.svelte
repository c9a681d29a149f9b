<!-- The label and hint of an input. -->
<script lang="ts">
  import type { Snippet } from 'svelte';

  type Input = Snippet<[{ id: string; 'aria-describedby': string | undefined }]>;
  let { label, hint, children }: { label: string; hint?: string; children: Input } = $props();
  const id = $props.id();
</script>

<div>
  <label for={id}>{label}</label>
  {@render children({ id, 'aria-describedby': hint && `${id}-hint` })}
  {#if hint}<span id="{id}-hint" class="muted small">{hint}</span>{/if}
</div>

<style>
  div {
    display: flex;
    flex-direction: column;
    gap: 0.25rem;
    min-width: 0;
  }
  label {
    font-weight: 550;
    overflow-wrap: anywhere;
  }
</style>
