<!-- A labelled checkbox. -->
<script lang="ts">
  interface Props {
    label: string;
    checked: boolean;
    hint?: string;
    disabled?: boolean;
  }
  let { label, checked = $bindable(), hint, disabled }: Props = $props();
  const id = $props.id();
</script>

<div>
  <input {id} type="checkbox" bind:checked {disabled} aria-describedby={hint && `${id}-hint`} />
  <label for={id}>{label}</label>
  {#if hint}<span id="{id}-hint" class="muted small">{hint}</span>{/if}
</div>

<style>
  div {
    display: grid;
    grid-template-columns: auto minmax(0, 1fr);
    gap: 0 0.55rem;
    min-height: 1.5rem;
    align-content: center;
  }
  div > input {
    align-self: center;
  }
  span {
    grid-column: 2;
  }
</style>
