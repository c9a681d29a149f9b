<!-- A choice of several short values. -->
<script lang="ts">
  interface Props {
    label: string;
    hint?: string;
    values: string[];
    chosen: string[];
    disabled?: boolean;
  }
  let { label, hint, values, chosen = $bindable(), disabled }: Props = $props();

  const toggle = (value: string) =>
    (chosen = chosen.includes(value) ? chosen.filter((it) => it !== value) : [...chosen, value]);
</script>

<fieldset {disabled}>
  <legend>{label}</legend>
  <div class="row tight">
    {#each new Set([...values, ...chosen]) as value (value)}
      {const isChosen = $derived(chosen.includes(value))}
      <button
        type="button"
        class={['small', { primary: isChosen }]}
        aria-pressed={isChosen}
        onclick={() => toggle(value)}
      >
        {value}
      </button>
    {/each}
  </div>
  {#if hint}<p class="muted small">{hint}</p>{/if}
</fieldset>

<style>
  div {
    max-height: 6.8rem;
    margin: -4px -4px 0;
    padding: 4px;
    overflow: auto;
  }
  button {
    border-radius: 1rem;
  }
</style>
