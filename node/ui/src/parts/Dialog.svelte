<!-- A modal dialog. It is open while it is mounted: `{#if editing}<Dialog …>{/if}`. -->
<script lang="ts">
  import X from '@lucide/svelte/icons/x';
  import type { Snippet } from 'svelte';
  import t from '@text/frame';

  interface Props {
    title: string;
    wide?: boolean;
    onclose: () => void;
    children: Snippet;
  }
  let { title, wide = false, onclose, children }: Props = $props();
  const id = $props.id();

  function open(dialog: HTMLDialogElement) {
    const opener = document.activeElement;
    dialog.showModal();
    return () => {
      // The opener may be gone, such as the button of a deleted row.
      const next = opener instanceof HTMLElement && opener.isConnected ? opener : document.querySelector('main');
      if (document.activeElement === document.body) next?.focus({ preventScroll: true });
    };
  }
</script>

<dialog class={{ wide }} aria-labelledby={id} {onclose} {@attach open}>
  <div class="stack">
    <h2 {id}>{title}</h2>
    {@render children()}
  </div>
  <button class="icon" aria-label={t.close} onclick={onclose}><X /></button>
</dialog>

<style>
  dialog {
    --inset: 1.25rem;
    width: min(32rem, 100vw - 1.5rem);
    max-width: none;
    max-height: 86dvh;
    margin: 7dvh auto auto;
    padding: var(--inset);
    border: 1px solid var(--line);
    border-radius: 12px;
    background: var(--surface);
    color: inherit;
    font: 0.875rem/1.5 var(--sans);
    text-align: start;
    white-space: normal;
    box-shadow: var(--shadow);
  }
  .wide {
    width: min(48rem, 100vw - 1.5rem);
  }
  dialog::backdrop {
    background: rgb(5 15 25 / 0.5);
  }
  h2 {
    padding-right: 2rem;
    font-size: 1.1rem;
    overflow-wrap: anywhere;
  }
  button {
    position: absolute;
    top: 1.15rem;
    right: 1rem;
  }
</style>
