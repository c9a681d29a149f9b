<!-- An artifact, by tag or digest. -->
<script lang="ts">
  import { allPages, api } from '@/api/client';
  import { shortDigest } from '@/frame/format';
  import { projectLink, repositoryLink } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { go, link } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Badge, Load, Notice, Page } from '@/parts';
  import t from '@text/images';
  import security from '@text/security';
  import LabelBadge from '../projects/LabelBadge.svelte';
  import BlockButton from '../security/BlockButton.svelte';
  import PendingNotice from '../security/PendingNotice.svelte';
  import ArtifactTabs from './ArtifactTabs.svelte';
  import CopyDialog from './CopyDialog.svelte';
  import Exposure from './Exposure.svelte';
  import History from './History.svelte';
  import { isDigest, isUnread, loadArtifact, typeName } from './image';
  import { loadPlace } from './place.svelte';
  import { removeArtifact } from './remove';

  let { project, repository: path, reference }: { project: string; repository: string; reference: string } = $props();

  const repository = $derived(`${project}/${path}`);
  const tag = $derived(isDigest(reference) ? undefined : reference);
  const here = loadPlace(() => ({ project, repository }));
  const found = resource(
    () => loadArtifact(repository, reference, { with_tag: true, with_label: true, with_scan_overview: true }),
    {
      topics: ['images', 'access'],
    },
  );

  const waiting = resource(
    async () => {
      if (!tag) return [];
      return allPages((page) =>
        api.GET('/mesh/projects/{project_name}/held-tags', {
          params: { path: { project_name: project }, query: { ...page, tag } },
        }),
      );
    },
    { topics: ['images', 'access'] },
  );
  const pending = $derived(waiting.data?.find((it) => it.tag === tag && it.repository === repository));

  let isCopying = $state(false);

  const wording = $derived(found.data?.type === 'IMAGE' ? 'open' : 'openArtifact');

  // No event tells that a manifest has come within reach.
  $effect(() => {
    if (!found.data || !isUnread(found.data)) return;
    const timer = setTimeout(found.reload, 5_000);
    return () => clearTimeout(timer);
  });
</script>

<Page
  title={tag ? `${path}:${tag}` : `${path}@${shortDigest(reference)}`}
  trail={[
    { label: t.projects, href: link('/projects') },
    { label: project, href: projectLink(project) },
    { label: path, href: repositoryLink(repository) },
  ]}
>
  {#snippet badges()}
    {#if found.data}
      <Badge>{typeName(isUnread(found.data) ? '' : found.data.type, found.data.manifest_media_type)}</Badge>
      <Exposure {project} artifact={found.data} />
      {#each found.data.labels as label, index (index)}<LabelBadge {label} />{/each}
    {/if}
  {/snippet}
  {#snippet actions()}
    {#if found.data && session.info?.user}<button onclick={() => (isCopying = true)}>{t.promote.open}</button>{/if}
    {#if found.data && session.isAdmin}
      <BlockButton digest={found.data.digest} label={security.denials[wording]} />
    {/if}
    {#if found.data && here.data?.may('artifact', 'delete')}
      <button
        class="danger"
        onclick={() => removeArtifact(here.data!, found.data!, tag, () => go(repositoryLink(repository)))}
      >
        {t.remove[wording]}
      </button>
    {/if}
  {/snippet}
  <Load from={here}>
    {#snippet children(place)}
      {#if pending}<PendingNotice {pending} hasImage={!!found.data} />{/if}
      {#if tag && found.error?.status === 404 && !place.isCache}
        {#if !pending && (waiting.loaded || waiting.error)}<Notice tone="warning">{t.artifact.noTag(tag)}</Notice>{/if}
        <History {place} {tag} />
      {:else}
        <Load from={found}>
          {#snippet children(artifact)}<ArtifactTabs {place} {artifact} {tag} />{/snippet}
        </Load>
      {/if}
    {/snippet}
  </Load>
</Page>

{#if isCopying && found.data}
  <CopyDialog {repository} digest={found.data.digest} {tag} onclose={() => (isCopying = false)} />
{/if}
