<!-- The layers of an image, grouped by where they came from. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { bytes, count } from '@/frame/format';
  import { Table } from '@/parts';
  import words from '@text/images';
  import { distinct, originName } from './image';

  let { layers }: { layers: Api['ImageLayer'][] } = $props();

  const t = words.sites;

  function explain({ here, origin }: Api['ImageLayer']) {
    if (!here) return { source: t.notHere, why: t.notHereWhy };
    return origin ? { source: originName(origin), why: origin.reason } : { source: t.unknown, why: t.unknownWhy };
  }

  const rows = $derived.by(() => {
    const groups = new Map<string, { source: string; why: string; layers: number; size: number }>();
    for (const layer of distinct(layers)) {
      const { source, why } = explain(layer);
      const { layers = 0, size = 0 } = groups.get(source + why) ?? {};
      groups.set(source + why, { source, why, layers: layers + 1, size: size + layer.size });
    }
    return [...groups.values()];
  });
</script>

{#if rows.length}
  <Table
    label={t.origins}
    columns={[t.source, t.why, { label: words.layers.title, end: true }, { label: words.size, end: true }]}
    {rows}
  >
    {#snippet row({ source, why, layers, size })}
      <td>{source}</td>
      <td>{why}</td>
      <td class="end">{count(layers)}</td>
      <td class="end">{bytes(size)}</td>
    {/snippet}
  </Table>
{:else}
  <p class="muted">{words.layers.none}</p>
{/if}
