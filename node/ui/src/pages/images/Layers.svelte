<!-- The layers of an image, with their sizes, what they share and where they came from. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { bytes } from '@/frame/format';
  import { Card, Empty, Figure, LocalTable, Meter } from '@/parts';
  import common from '@text/frame';
  import words from '@text/images';
  import { layersOf } from './configuration';
  import { distinct, originName, sizeOf } from './image';
  import LayerName from './LayerName.svelte';

  let { contents }: { contents: Api['ImageContents'] } = $props();

  const t = words.layers;
  const stored = $derived(distinct(contents.layers));
  const largest = $derived(stored.reduce((most, { size }) => Math.max(most, size), 0));
  const sum = (counts: (layer: Api['ImageLayer']) => boolean) => bytes(sizeOf(stored.filter(counts)));
</script>

<div class="figures">
  <Figure label={t.total} value={sum(() => true)} note={words.compare.layerCount(contents.layers.length)} />
  <Figure label={t.shared} value={sum((layer) => layer.shared)} note={t.sharedNote} />
  <Figure label={t.own} value={sum((layer) => !layer.shared)} />
  <Figure label={t.here} value={sum((layer) => layer.here)} />
</div>
<Card>
  <LocalTable label={t.title} columns={[t.layer, words.size, t.isShared, t.isHere, t.origin]} rows={layersOf(contents)}>
    {#snippet row(layer)}
      <td><LayerName {layer} /></td>
      <td><Meter value={layer.size} max={largest} text={bytes(layer.size)} warns={false} /></td>
      <td>{layer.shared ? common.yes : common.no}</td>
      <td>{layer.here ? common.yes : common.no}</td>
      <td title={layer.origin?.reason}>{layer.origin ? originName(layer.origin) : common.none}</td>
    {/snippet}
    {#snippet empty()}<Empty text={t.none} />{/snippet}
  </LocalTable>
</Card>
