<!-- What a search found, and what it could not examine. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { count, shortDigest } from '@/frame/format';
  import { artifactLink, repositoryLink } from '@/frame/links';
  import { Card, Empty, Notice, Table, Time } from '@/parts';
  import t from '@text/search';
  import { typeName } from './image';

  let { found }: { found: Api['SearchMatches'] } = $props();
</script>

{#if found.more || found.partial}<Notice tone="warning">{t.incomplete}</Notice>{/if}
{#if found.unread}<Notice tone="info">{t.unread(count(found.unread))}</Notice>{/if}
{#if found.repositories.length}
  <Card title={t.repositories}>
    <Table label={t.repositories} columns={[t.name, t.description, t.artifacts]} rows={found.repositories}>
      {#snippet row({ name, description, artifact_count })}
        <td><a href={repositoryLink(name)}>{name}</a></td>
        <td>{description}</td>
        <td>{count(artifact_count)}</td>
      {/snippet}
    </Table>
  </Card>
{/if}
{#if found.artifacts.length}
  <Card title={t.artifacts}>
    <Table label={t.artifacts} columns={[t.name, t.type, t.matches, t.pushed]} rows={found.artifacts}>
      {#snippet row({ repository, digest, tags, type, matches, push_time })}
        <td>
          <a href={artifactLink(repository, matches.includes(`tag ${tags[0]}`) ? tags[0] : digest)}>
            {tags.length ? `${repository}:${tags[0]}` : `${repository}@${shortDigest(digest)}`}
          </a>
        </td>
        <td>{typeName(type, '')}</td>
        <td>
          {#each matches as reason, index (index)}<div><code>{reason}</code></div>{/each}
        </td>
        <td><Time at={push_time} /></td>
      {/snippet}
    </Table>
  </Card>
{:else if !found.repositories.length}
  <Card><Empty text={t.nothing} /></Card>
{/if}
