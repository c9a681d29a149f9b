<!-- Chooses the source of an account or a group. It is absent while there is nothing to choose. -->
<script lang="ts">
  import { resource } from '@/frame/resource.svelte';
  import { Select } from '@/parts';
  import t from '@text/access';
  import { listSources } from './sources';

  let { value = $bindable(), always = false }: { value: string; always?: boolean } = $props();

  const sources = resource(listSources, { topics: ['access'] });
  const names = $derived([...new Set(['local', ...(sources.data?.map(({ source }) => source) ?? []), value])]);
</script>

{#if always || names.length > 1}
  <Select
    label={t.source}
    options={names.map((name) => ({ value: name, label: name === 'local' ? t.local : name }))}
    bind:value
  />
{/if}
