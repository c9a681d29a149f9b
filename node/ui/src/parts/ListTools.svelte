<!-- The search box of a list, and what stands beside it. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { ListView } from './list.svelte';

  let { view, search, tools }: { view: ListView; search?: string; tools?: Snippet } = $props();

  let text = $derived(view.search);
  $effect(() => {
    if (text === view.search) return;
    const timer = setTimeout(() => view.setSearch(text), 200);
    return () => clearTimeout(timer);
  });
</script>

{#if search || tools}
  <div class="row spread">
    {#if search}<input type="search" aria-label={search} placeholder={search} maxlength="255" bind:value={text} />{/if}
    {#if tools}<div class="row">{@render tools()}</div>{/if}
  </div>
{/if}

<style>
  input {
    flex: 0 1 18rem;
  }
  @media (max-width: 40rem) {
    input {
      flex-grow: 1;
    }
  }
</style>
