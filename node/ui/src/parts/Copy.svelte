<!-- A button that copies a text. -->
<script lang="ts">
  import Check from '@lucide/svelte/icons/check';
  import Copy from '@lucide/svelte/icons/copy';
  import t from '@text/frame';

  let { text, label = t.copy }: { text: string; label?: string } = $props();
  let isCopied = $state(false);

  async function copy() {
    // Browsers offer no clipboard object to pages served by plain HTTP.
    if (isSecureContext) await navigator.clipboard.writeText(text).catch(copyByCommand);
    else copyByCommand();
    isCopied = true;
    setTimeout(() => (isCopied = false), 1_500);
  }

  function copyByCommand() {
    const fill = (event: ClipboardEvent) => {
      event.clipboardData?.setData('text/plain', text);
      event.preventDefault();
    };
    document.addEventListener('copy', fill, { once: true });
    document.execCommand('copy');
  }
</script>

<button type="button" class="icon" aria-label={isCopied ? t.copied : label} title={label} onclick={copy}>
  {#if isCopied}<Check />{:else}<Copy />{/if}
</button>
