<!-- The repositories that were deleted whole, and the tags that were deleted without their images. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { attempt, notify } from '@/frame/feedback.svelte';
  import { shortDigest } from '@/frame/format';
  import { Card, Empty, LocalTable, Time } from '@/parts';
  import common from '@text/frame';
  import words from '@text/images';
  import { siteName } from './image';
  import { restore, type Target } from './restore';

  interface Props {
    tags: Api['DeletedTag'][];
    repositories: Api['DeletedRepository'][];
    site: string;
  }
  let { tags, repositories, site }: Props = $props();

  const t = words.deleted;
  const actions = { label: common.actions, end: true, hidden: true };
  const nameOf = ({ repository, tag }: Target) => (tag ? `${repository}:${tag}` : repository);
</script>

{#snippet origin(deleted: Api['ChangeOrigin'])}
  <td>
    <Time at={deleted.at} />
    <div class="muted small">{t.who(deleted.actor, siteName(deleted))}</div>
  </td>
{/snippet}

{#snippet button(target: Target)}
  <td class="end">
    <button
      class="small"
      aria-label={words.restoreNamed(nameOf(target))}
      onclick={() => attempt(async () => notify(await restore(target, { site })))}
    >
      {words.restore}
    </button>
  </td>
{/snippet}

{#if tags.length}
  <Card title={t.tags}>
    <LocalTable
      label={t.tags}
      name="tags"
      columns={[words.tag, t.image, t.deleted, t.until, actions]}
      rows={tags}
      key={nameOf}
    >
      {#snippet row({ repository, tag, digest, deleted, until })}
        <td>{nameOf({ repository, tag })}</td>
        <td><code>{shortDigest(digest)}</code></td>
        {@render origin(deleted)}
        <td><Time at={until} /></td>
        {@render button({ repository, tag })}
      {/snippet}
      {#snippet empty()}<Empty text={t.nothing} />{/snippet}
    </LocalTable>
  </Card>
{/if}

{#if repositories.length}
  <Card title={t.repositories}>
    <LocalTable
      label={t.repositories}
      name="repositories"
      columns={[t.repository, t.deleted, actions]}
      rows={repositories}
      key={nameOf}
    >
      {#snippet row({ repository, deleted })}
        <td>{repository}</td>
        {@render origin(deleted)}
        {@render button({ repository })}
      {/snippet}
      {#snippet empty()}<Empty text={t.nothing} />{/snippet}
    </LocalTable>
  </Card>
{/if}
