<!-- The label and hint of an input, and the error of its form if that names `field`. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { formFields } from './fields.svelte';
  import Prose from './Prose.svelte';

  interface Props {
    label: string;
    hint?: string;
    /** Its key in the request. Several are separated by spaces. */
    field?: string;
    children: Snippet<[{ id: string; 'aria-describedby': string | undefined; 'aria-invalid': true | undefined }]>;
  }
  let { label, hint, field, children }: Props = $props();
  const id = $props.id();

  const form = formFields();
  const own = $derived({ keys: field?.split(' ') ?? [], label });
  const error = $derived(form?.failure?.field === own ? form.failure.text : undefined);
  const described = $derived([error && `${id}-error`, hint && `${id}-hint`].filter(Boolean).join(' ') || undefined);

  $effect(() => {
    const added = own;
    form?.all.add(added);
    return () => void form?.all.delete(added);
  });

  function reveal(message: HTMLElement) {
    message.closest('details')?.setAttribute('open', '');
    document.getElementById(id)?.focus();
    message.scrollIntoView({ block: 'nearest' });
  }
</script>

<div>
  <label for={id}>{label}</label>
  {@render children({ id, 'aria-describedby': described, 'aria-invalid': error ? true : undefined })}
  {#if error}<span id="{id}-error" class="error" role="alert" {@attach reveal}><Prose text={error} /></span>{/if}
  {#if hint}<span id="{id}-hint" class="muted small">{hint}</span>{/if}
</div>

<style>
  div {
    display: flex;
    flex-direction: column;
    gap: 0.25rem;
    min-width: 0;
  }
  label {
    font-weight: 550;
    overflow-wrap: anywhere;
  }
  .error {
    color: var(--error);
    overflow-wrap: anywhere;
  }
  div :global([aria-invalid='true']) {
    border-color: var(--error);
    box-shadow: 0 0 0 1px var(--error);
  }
</style>
