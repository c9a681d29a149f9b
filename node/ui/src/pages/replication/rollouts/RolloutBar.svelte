<!-- "37 of 40 sites" as text and as a bar. With `onclick` both are a button. -->
<script lang="ts">
  import { Shares } from '@/parts';
  import t from '@text/rollouts';
  import { STATES, TONES, type Counts } from './rollouts';

  let { rollout, onclick }: { rollout: Counts; onclick?: () => void } = $props();

  const share = $derived(t.share(rollout.stored, rollout.total));
  const rest = $derived(STATES.filter((state) => state !== 'stored' && rollout[state]));
</script>

<div class="bar">
  <div class="row">
    {#if onclick}<button aria-haspopup="dialog" {onclick}>{share}</button>{:else}<strong>{share}</strong>{/if}
    {#each rest as state (state)}
      <span class="small" data-tone={TONES[state]}>{t.inState(rollout[state], t.states[state])}</span>
    {/each}
    {#if rollout.withdrawn}<span class="small" data-tone="warning">{t.withdrawn(rollout.withdrawn)}</span>{/if}
  </div>
  <Shares shares={STATES.map((state) => [TONES[state], rollout[state]])} />
</div>

<style>
  .bar {
    position: relative;
    display: grid;
    gap: 0.25rem;
    min-width: min-content;
  }
  .row {
    gap: 0 0.65rem;
    min-width: auto;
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
