<!-- A form that runs one action at a time, and shows why it failed. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import t from '@text/frame';
  import { provideFields } from './fields.svelte';
  import Notice from './Notice.svelte';
  import Prose from './Prose.svelte';

  interface Props {
    /** The label of the button. */
    submit: string;
    action: () => Promise<unknown>;
    danger?: boolean;
    disabled?: boolean;
    oncancel?: () => void;
    children: Snippet;
  }
  let { submit, action, danger = false, disabled = false, oncancel, children }: Props = $props();

  let isBusy = $state(false);
  const fields = provideFields();

  async function onsubmit(event: SubmitEvent) {
    event.preventDefault();
    if (isBusy || disabled) return;
    [isBusy, fields.failure] = [true, undefined];
    try {
      await action();
    } catch (error) {
      fields.fail(error);
    }
    isBusy = false;
  }
</script>

<form class="stack" {onsubmit} aria-busy={isBusy}>
  {@render children()}
  {#if fields.failure && !fields.failure.field}
    <div role="alert"><Notice tone="error"><Prose text={fields.failure.text} /></Notice></div>
  {/if}
  <div class={['row', { 'in-dialog': oncancel }]}>
    {#if oncancel}<button type="button" onclick={oncancel}>{t.cancel}</button>{/if}
    <button class={['primary', { danger }]} {disabled}>{submit}</button>
  </div>
</form>

<style>
  form {
    gap: 0.85rem;
  }
  .in-dialog {
    justify-content: end;
  }
  [aria-busy='true'] .primary {
    opacity: 0.7;
    cursor: progress;
  }
</style>
