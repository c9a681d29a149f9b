<!-- A longer text in a fixed-width font: a manifest, a log, an answer. -->
<script lang="ts">
  import Copy from './Copy.svelte';

  let { text, label }: { text: string; label: string } = $props();
</script>

<div>
  <!-- svelte-ignore a11y_no_noninteractive_tabindex (the keyboard must be able to scroll it) -->
  <pre tabindex="0" role="group" aria-label={label}>{text}</pre>
  <span><Copy {text} /></span>
</div>

<style>
  div {
    position: relative;
  }
  pre {
    max-height: 32rem;
    padding: 0.7rem 2.75rem 0.7rem 0.8rem;
    overflow: auto;
    border: 1px solid var(--line);
    border-radius: 6px;
    background: var(--sunken);
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
  span {
    position: absolute;
    top: 0.4rem;
    right: 1rem;
  }
</style>
