<!-- What changes from one image to another: layers, bytes to download, and configuration. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { bytes } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { address } from '@/frame/router.svelte';
  import { Badge, Card, Empty, Figure, Load, LocalTable, Notice } from '@/parts';
  import common from '@text/frame';
  import words from '@text/images';
  import { layersOf, settingsOf } from './configuration';
  import { distinct, loadArtifact, loadContents, platformsOf, shortName, sizeOf } from './image';
  import LayerName from './LayerName.svelte';
  import PlatformPicker from './PlatformPicker.svelte';

  let { repository, a, b }: { repository: string; a: string; b: string } = $props();

  const t = words.compare;
  const TONES = { kept: 'neutral', added: 'good', removed: 'error' } as const;
  const wanted = $derived(address.value('platform'));

  const found = resource(
    async () => {
      const asked = wanted;
      const artifacts = await Promise.all([a, b].map((reference) => loadArtifact(repository, reference)));
      const indexes = artifacts.map(platformsOf);
      const names = [...new Set(indexes.flat().map(({ name }) => name))];
      const platform = names.includes(asked) ? asked : names[0];
      const digests = indexes.map((images, side) =>
        images.length ? images.find(({ name }) => name === platform)?.digest : artifacts[side].digest,
      );
      const sides = await Promise.all(digests.map((digest) => (digest ? loadContents(repository, digest) : undefined)));
      return { names, platform, sides };
    },
    { topics: ['images'] },
  );

  function layerChanges(before: Api['ImageContents'], after: Api['ImageContents']) {
    const [had, has] = [before, after].map(({ layers }) => new Set(layers.map(({ digest }) => digest)));
    return distinct([...layersOf(before), ...layersOf(after)]).map((layer) => {
      const state: keyof typeof TONES = !has.has(layer.digest) ? 'removed' : had.has(layer.digest) ? 'kept' : 'added';
      return { ...layer, state };
    });
  }

  function settingChanges(...sides: Api['ImageContents'][]) {
    const [before, after] = sides.map(settingsOf);
    if (!before || !after) return undefined;
    return [...new Set([...before.keys(), ...after.keys()])]
      .map((name) => ({ name, values: [before.get(name), after.get(name)] }))
      .filter(({ values }) => values[0] !== values[1]);
  }
</script>

<Load from={found}>
  {#snippet children({ names, platform, sides: [before, after] })}
    <PlatformPicker {names} chosen={platform} />
    {#if !before || !after}
      <Notice tone="warning">{t.lacks(shortName(before ? b : a), platform)}</Notice>
    {:else if before.digest === after.digest}
      <Notice tone="info">{t.same}</Notice>
    {:else}
      {const layers = $derived(layerChanges(before, after))}
      {const settings = $derived(settingChanges(before, after))}
      {const only = (state: string) => layers.filter((layer) => layer.state === state)}
      <div class="figures">
        <Figure
          label={t.download}
          value={bytes(sizeOf(only('added')))}
          note={t.downloadNote(bytes(sizeOf(distinct(after.layers))))}
        />
        {#each Object.entries(t.states) as [state, label] (state)}
          <Figure {label} value={t.layerCount(only(state).length)} note={bytes(sizeOf(only(state)))} />
        {/each}
      </div>
      <Card title={words.layers.title}>
        <LocalTable
          label={words.layers.title}
          name="layers"
          columns={[words.layers.layer, t.change, { label: words.size, end: true }]}
          rows={layers}
        >
          {#snippet row(layer)}
            <td><LayerName {layer} /></td>
            <td><Badge tone={TONES[layer.state]}>{t.states[layer.state]}</Badge></td>
            <td class="end">{bytes(layer.size)}</td>
          {/snippet}
          {#snippet empty()}<Empty text={words.layers.none} />{/snippet}
        </LocalTable>
      </Card>
      <Card title={t.differences}>
        <LocalTable label={t.differences} columns={[t.setting, shortName(a), shortName(b)]} rows={settings ?? []}>
          {#snippet row({ name, values })}
            <td>{name}</td>
            {#each values as value, side (side)}<td><code>{value ?? common.none}</code></td>{/each}
          {/snippet}
          {#snippet empty()}<Empty text={settings ? t.noDifferences : t.unreadable} />{/snippet}
        </LocalTable>
      </Card>
    {/if}
  {/snippet}
</Load>
