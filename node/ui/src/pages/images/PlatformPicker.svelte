<!-- Chooses a platform of an index, as `platform` in the address. -->
<script lang="ts">
  import { setQuery } from '@/frame/router.svelte';
  import t from '@text/images';

  let { names, chosen }: { names: string[]; chosen: string | undefined } = $props();
</script>

{#if names.length}
  <label class="row">
    <span class="muted">{t.platform}</span>
    <select aria-label={t.platform} bind:value={() => chosen, (platform) => setQuery({ platform, page: '' })}>
      {#each names as name (name)}<option value={name}>{name}</option>{/each}
    </select>
  </label>
{/if}
