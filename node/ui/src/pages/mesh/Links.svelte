<!-- All connections between sites. -->
<script lang="ts">
  import { Card, Load, Notice } from '@/parts';
  import t from '@text/mesh';
  import LinkTable from './LinkTable.svelte';
  import { watchLinks } from './sites';

  const found = watchLinks();
</script>

<Load from={found}>
  {#snippet children({ links, silent })}
    {#if silent.length}<Notice tone="info">{t.silent(silent)}</Notice>{/if}
    <Card><LinkTable {links} /></Card>
  {/snippet}
</Load>
