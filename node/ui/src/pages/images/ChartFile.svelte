<!-- A file of a Helm chart or of another artifact, as plain text. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { resource } from '@/frame/resource.svelte';
  import { Card, Code, Load } from '@/parts';
  import words from '@text/images';
  import { ARTIFACT, artifactPath } from './image';

  const t = words.artifact;
  let { repository, digest, file }: { repository: string; digest: string; file: keyof typeof t.chartFiles } = $props();

  const content = resource(
    async () => {
      const params = { path: { ...artifactPath(repository, digest), addition: file } };
      return (await body(api.GET(`${ARTIFACT}/additions/{addition}`, { params, parseAs: 'text' }))) ?? '';
    },
    { immutable: true },
  );
</script>

<Card title={t.chartFiles[file]}>
  {#if content.data === '' || content.error?.status === 404}
    <p class="muted">{t.noFile}</p>
  {:else}
    <Load from={content}>
      {#snippet children(text)}<Code label={t.chartFiles[file]} {text} />{/snippet}
    </Load>
  {/if}
</Card>
