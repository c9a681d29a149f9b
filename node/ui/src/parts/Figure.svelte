<!-- One number, which may lead to its page. Put several into `<div class="figures">`. -->
<script lang="ts">
  import type { Tone } from './types';

  let { label, value, note, href, tone }: { label: string; value: string; note?: string; href?: string; tone?: Tone } =
    $props();
</script>

<svelte:element this={href ? 'a' : 'div'} {href} class="figure" data-tone={tone}>
  <span class="muted small">{label}</span>
  <strong>{value}</strong>
  {#if note}<span class="muted small">{note}</span>{/if}
</svelte:element>

<style>
  .figure {
    display: flex;
    flex-direction: column;
    min-width: 0;
    padding: 0.75rem 1rem;
    border: 1px solid var(--line);
    border-radius: var(--radius);
    background: var(--surface);
    color: inherit;
    text-decoration: none;
  }
  a.figure:hover {
    border-color: var(--accent);
  }
  [data-tone] {
    box-shadow: inset 0 3px var(--fill);
  }
  [data-tone] strong {
    color: var(--tone);
  }
  strong {
    font-size: 1.35rem;
    letter-spacing: -0.015em;
  }
</style>
