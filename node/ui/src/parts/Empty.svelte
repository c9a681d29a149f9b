<!-- Says that there is nothing yet, and shows the next step: a command or a button. -->
<script lang="ts">
  import type { Snippet } from 'svelte';

  let { text, children }: { text: string; children?: Snippet } = $props();
</script>

<div class="stack">
  <p class="muted">{text}</p>
  {@render children?.()}
</div>

<style>
  div {
    align-items: center;
    align-self: center;
    gap: 0.6rem;
    width: min(100%, 38rem);
    padding: 1.25rem 0;
  }
  p {
    text-align: center;
  }
</style>
