<!-- "37 of 40 sites" as text and as a bar. With `onclick` both are a button. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { Shares } from '@/parts';
  import t from '@text/rollouts';
  import { STATES, TONES, type Rollout } from './rollouts';

  let { rollout, onclick, children }: { rollout: Rollout; onclick?: () => void; children?: Snippet } = $props();

  const share = $derived(t.share(rollout.stored, rollout.total));
  const rest = $derived(STATES.filter((state) => state !== 'stored' && rollout[state]));
</script>

<div class="bar">
  <div class="row">
    {#if children}<span class="name">{@render children()}</span>{/if}
    <span class={['row', { after: children }]}>
      {#if onclick}<button aria-haspopup="dialog" {onclick}>{share}</button>{:else}<strong>{share}</strong>{/if}
      {#each rest as state (state)}
        <span class="small" data-tone={TONES[state]}>{t.inState(rollout[state], t.states[state])}</span>
      {/each}
    </span>
  </div>
  <Shares shares={STATES.map((state) => [TONES[state], rollout[state]])} />
</div>

<style>
  .bar {
    position: relative;
    display: grid;
    gap: 0.25rem;
    min-width: 7rem;
  }
  .row {
    gap: 0 0.65rem;
  }
  .name {
    z-index: 1;
    overflow-wrap: anywhere;
  }
  .after {
    margin-left: auto;
  }
  .after > :first-child {
    order: 1;
  }
  [data-tone] {
    color: var(--tone);
  }
  button {
    min-height: 1.5rem;
    padding: 0;
    border: 0;
    background: none;
    font-weight: 600;
    text-decoration: underline dotted var(--edge);
    text-underline-offset: 3px;
  }
  button:hover {
    color: var(--accent);
  }
  button::after {
    position: absolute;
    inset: 0;
    content: '';
  }
</style>
