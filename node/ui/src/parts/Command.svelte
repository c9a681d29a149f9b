<!-- A command or secret to copy. Build commands with `shell`, which quotes their values. -->
<script lang="ts">
  import Copy from './Copy.svelte';

  let { text, label }: { text: string; label?: string } = $props();
</script>

<div class="stack tight command">
  {#if label}<span class="muted small">{label}</span>{/if}
  <div class="box"><code>{text}</code><Copy {text} /></div>
</div>

<style>
  .command {
    width: 100%;
    gap: 0.25rem;
  }
  .box {
    display: flex;
    align-items: start;
    gap: 0.5rem;
    padding: 0.2rem 0.2rem 0.2rem 0.7rem;
    border: 1px solid var(--line);
    border-radius: 6px;
    background: var(--sunken);
  }
  code {
    flex: 1;
    padding: 0.27rem 0;
    white-space: pre-wrap;
  }
</style>
