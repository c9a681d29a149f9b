<!-- What an artifact is, how to pull it, and what it is called. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { bytes } from '@/frame/format';
  import { changedLink } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Card, Command, LocalTable, Time } from '@/parts';
  import common from '@text/frame';
  import words from '@text/images';
  import ImageRollout from '../replication/rollouts/ImageRollout.svelte';
  import ArtifactLabels from './ArtifactLabels.svelte';
  import ArtifactTags from './ArtifactTags.svelte';
  import { settingsOf } from './configuration';
  import Contents from './Contents.svelte';
  import DigestLink from './DigestLink.svelte';
  import { isUnread, platformsOf, pullCommand, type Place } from './image';
  import { text } from './json';

  let { place, artifact, tag }: { place: Place; artifact: Api['Artifact']; tag?: string } = $props();

  const t = words.artifact;
  const MOST_ANNOTATIONS = 200;
  const repository = $derived(place.repository);
  const pulledTag = $derived(tag ?? artifact.tags.at(0)?.name);
  const type = $derived(isUnread(artifact) ? 'IMAGE' : artifact.type);
  const platforms = $derived(platformsOf(artifact));
  const annotations = $derived(Object.entries(artifact.annotations ?? {}));
</script>

{#snippet pairs(entries: [string, string][], layout = 'facts')}
  <dl class={layout}>
    {#each entries as [name, value], index (index)}
      <dt>{text(name, 200)}</dt>
      <dd><code>{text(value)}</code></dd>
    {/each}
  </dl>
{/snippet}

{#if session.user}<ImageRollout {repository} tag={pulledTag} digest={artifact.digest} />{/if}

<Card title={t.pull}>
  {#if pulledTag}<Command label={t.byTag} text={pullCommand(type, repository, pulledTag)} />{/if}
  <Command label={t.byDigest} text={pullCommand(type, repository, artifact.digest)} />
</Card>

<div class="columns">
  <div class="stack">
    {#if platforms.length}
      <Card title={words.repository.platforms}>
        <LocalTable
          label={words.repository.platforms}
          name="platforms"
          columns={[words.platform, words.digest]}
          rows={platforms}
        >
          {#snippet row({ name, digest })}
            <td><a href={changedLink({ tab: 'layers', platform: name })}>{name}</a></td>
            <td><DigestLink {repository} {digest} /></td>
          {/snippet}
          {#snippet empty()}{/snippet}
        </LocalTable>
      </Card>
    {/if}
    <Contents {repository} digest={artifact.digest}>
      {#snippet children(contents)}
        {#if contents.subject}
          <Card title={t.subject}><div><DigestLink {repository} digest={contents.subject} /></div></Card>
        {/if}
        {#if artifact.type === 'IMAGE' && contents.config}
          {const settings = $derived(settingsOf(contents))}
          <Card title={t.configuration}>
            {#if settings}{@render pairs([...settings])}{:else}<p class="muted">{t.noConfiguration}</p>{/if}
          </Card>
        {/if}
      {/snippet}
    </Contents>
    <Card title={t.details}>
      <dl class="facts">
        <dt>{words.size}</dt>
        <dd>{bytes(artifact.size)}</dd>
        <dt>{place.isCache ? words.cached : words.pushed}</dt>
        <dd><Time at={artifact.push_time} /></dd>
        <dt>{words.pulled}</dt>
        <dd><Time at={artifact.pull_time} otherwise={common.never} /></dd>
        <dt>{t.mediaType}</dt>
        <dd><code>{artifact.manifest_media_type}</code></dd>
        {#if artifact.artifact_type && artifact.type !== 'IMAGE'}
          <dt>{t.artifactType}</dt>
          <dd><code>{text(artifact.artifact_type)}</code></dd>
        {/if}
      </dl>
    </Card>
  </div>
  <div class="stack">
    <ArtifactTags {place} {artifact} {tag} />
    {#if !place.isCache}<ArtifactLabels {place} {artifact} />{/if}
    {#if annotations.length}
      <Card title={t.annotations}>
        {@render pairs(annotations.slice(0, MOST_ANNOTATIONS), 'long-names')}
        {#if annotations.length > MOST_ANNOTATIONS}
          <p class="muted">{words.more(annotations.length - MOST_ANNOTATIONS)}</p>
        {/if}
      </Card>
    {/if}
  </div>
</div>

<style>
  dt {
    color: var(--muted);
    overflow-wrap: anywhere;
  }
  .long-names dd + dt {
    margin-top: 0.5rem;
  }
</style>
