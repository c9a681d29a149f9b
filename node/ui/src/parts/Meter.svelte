<!-- How much of a whole is used, as a bar with its text. With `warns` it changes colour near the end. -->
<script lang="ts">
  let { value, max, text, warns = true }: { value: number; max: number; text: string; warns?: boolean } = $props();
  const share = $derived(max > 0 ? Math.min(value / max, 1) : 0);
</script>

<span class="meter">
  <span class="nowrap">{text}</span>
  <span class="track" aria-hidden="true">
    <span class={{ warning: warns && share >= 0.85, error: warns && share >= 0.95 }} style:width="{share * 100}%"
    ></span>
  </span>
</span>

<style>
  .meter {
    display: inline-grid;
    gap: 0.2rem;
    width: min(100%, 14rem);
    min-width: min-content;
  }
  .track {
    display: flex;
    height: 4px;
    border-radius: 2px;
    background: color-mix(in srgb, var(--edge) 30%, transparent);
    overflow: hidden;
  }
  .track span {
    background: var(--accent);
  }
  .track .warning {
    background: var(--warning);
  }
  .track .error {
    background: var(--error);
  }
</style>
