<!-- A section of a page. Tables inside it reach its edges. -->
<script lang="ts">
  import type { Snippet } from 'svelte';

  let { title, lead, actions, children }: { title?: string; lead?: string; actions?: Snippet; children: Snippet } =
    $props();
</script>

<section class="stack">
  {#if title}
    <div class="row spread">
      <div class="titles">
        <h2>{title}</h2>
        {#if lead}<p class="muted small">{lead}</p>{/if}
      </div>
      {#if actions}<div class="row">{@render actions()}</div>{/if}
    </div>
  {/if}
  {@render children()}
</section>

<style>
  section {
    --inset: 1rem;
    gap: 0.85rem;
    padding: var(--inset);
    border: 1px solid var(--line);
    border-radius: var(--radius);
    background: var(--surface);
  }
  .titles {
    flex: 1 1 12rem;
    overflow-wrap: anywhere;
  }
</style>
