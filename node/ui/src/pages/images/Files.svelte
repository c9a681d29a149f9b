<!-- The files of a chart, a model or another artifact whose layers have names. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { bytes } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { Card, Empty, Load, LocalTable } from '@/parts';
  import words from '@text/images';
  import { ARTIFACT, artifactPath } from './image';

  let { repository, digest }: { repository: string; digest: string } = $props();

  interface Entry {
    name: string;
    size?: number;
    children?: Entry[];
  }
  const flat = (entries: Entry[], folder = ''): { path: string; size: number }[] =>
    entries.flatMap(({ name, size = 0, children }) =>
      children ? flat(children, `${folder}${name}/`) : [{ path: folder + name, size }],
    );

  const t = words.artifact;
  const files = resource(
    async () => {
      const params = { path: { ...artifactPath(repository, digest), addition: 'files' } };
      return flat(JSON.parse(await body(api.GET(`${ARTIFACT}/additions/{addition}`, { params, parseAs: 'text' }))));
    },
    { immutable: true },
  );
</script>

<Card title={t.tabs.files}>
  <Load from={files}>
    {#snippet children(rows)}
      <LocalTable label={t.tabs.files} columns={[t.path, { label: words.size, end: true }]} {rows}>
        {#snippet row({ path, size })}
          <td><code>{path}</code></td>
          <td class="end">{bytes(size)}</td>
        {/snippet}
        {#snippet empty()}<Empty text={t.noFiles} />{/snippet}
      </LocalTable>
    {/snippet}
  </Load>
</Card>
