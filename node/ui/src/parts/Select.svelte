<!-- A labelled choice of one value. -->
<script lang="ts" generics="Value">
  import Labelled from './Labelled.svelte';

  interface Props {
    label: string;
    value: Value;
    options: { value: Value; label: string }[];
    hint?: string;
    field?: string;
    required?: boolean;
    disabled?: boolean;
  }
  let { label, value = $bindable(), options, hint, field, ...select }: Props = $props();
</script>

<Labelled {label} {hint} {field}>
  {#snippet children(names)}
    <select {...names} {...select} bind:value>
      {#each options as option (option.value)}<option value={option.value}>{option.label}</option>{/each}
    </select>
  {/snippet}
</Labelled>
