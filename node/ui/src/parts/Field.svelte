<!-- A labelled input. With `rows` it takes several lines, and with `suggestions` it offers values. -->
<script lang="ts" generics="Value extends string | number | null | undefined">
  import type { HTMLInputAttributes } from 'svelte/elements';
  import Labelled from './Labelled.svelte';

  type Props = Omit<HTMLInputAttributes, 'value'> & {
    label: string;
    value: Value;
    hint?: string;
    /** Its key in the request, by which an error marks it. */
    field?: string;
    /** Keeps the form from being sent, with these words. */
    problem?: string;
    rows?: number;
    suggestions?: string[];
  };
  let { label, value = $bindable(), hint, field, problem, rows, suggestions, ...input }: Props = $props();
</script>

<Labelled {label} {hint} {field}>
  {#snippet children(names)}
    {#if rows}
      <textarea
        {...names}
        {rows}
        bind:value
        required={input.required}
        placeholder={input.placeholder}
        spellcheck="false"></textarea>
    {:else}
      {const list = $derived(suggestions && `${names.id}-list`)}
      <input
        autocomplete="off"
        autocapitalize="off"
        spellcheck="false"
        {...input}
        {...names}
        {list}
        bind:value
        {@attach (element) => element.setCustomValidity(problem ?? '')}
      />
      {#if suggestions}
        <datalist id={list}>
          {#each suggestions as text, index (index)}<option value={text}></option>{/each}
        </datalist>
      {/if}
    {/if}
  {/snippet}
</Labelled>
