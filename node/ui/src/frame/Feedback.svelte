<!-- Shows the messages and questions of `feedback.svelte.ts`. -->
<script lang="ts">
  import X from '@lucide/svelte/icons/x';
  import { Field, FormDialog, Prose, Status } from '@/parts';
  import t from '@text/frame';
  import { attempt, dismiss, feedback, type Toast } from './feedback.svelte';
  import { session } from './session.svelte';

  let typed = $state('');

  function close() {
    feedback.question = undefined;
    typed = '';
  }

  function undo(toast: Toast) {
    dismiss(toast.id);
    void attempt(toast.undo!, t.undone);
  }

  // The next person at this browser must not read them.
  $effect(() => {
    void session.identity;
    feedback.toasts = [];
    close();
  });
</script>

{#if feedback.question}
  {const { title, text, submit, action, typed: name } = $derived(feedback.question)}
  <FormDialog {title} {submit} {action} danger disabled={!!name && typed.trim() !== name} onclose={close}>
    <p>{text}</p>
    {#if name}<Field label={t.typeToConfirm(name)} bind:value={typed} />{/if}
  </FormDialog>
{/if}

<div class="toasts" role="status">
  {#each feedback.toasts as toast (toast.id)}
    <div class="toast">
      <Status tone={toast.tone} wraps><Prose text={toast.text} /></Status>
      {#if toast.undo}<button class="small" onclick={() => undo(toast)}>{t.undo}</button>{/if}
      <button class="icon" aria-label={t.dismiss} onclick={() => dismiss(toast.id)}><X /></button>
    </div>
  {/each}
</div>

<style>
  .toasts {
    position: fixed;
    bottom: 1rem;
    left: 50%;
    z-index: 8;
    display: grid;
    gap: 0.5rem;
    width: max-content;
    max-width: min(36rem, 100vw - 2rem);
    translate: -50%;
  }
  .toast {
    display: flex;
    align-items: center;
    gap: 0.6rem;
    padding: 0.5rem 0.5rem 0.5rem 0.9rem;
    border: 1px solid var(--line);
    border-radius: var(--radius);
    background: var(--surface);
    box-shadow: var(--shadow);
  }
  .toast > :global(:first-child) {
    flex: 1;
  }
</style>
