<!-- The deleted images that a site keeps on hold. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { attempt, confirm, notify } from '@/frame/feedback.svelte';
  import { bytes, shortDigest } from '@/frame/format';
  import { Card, Empty, LocalTable, Time } from '@/parts';
  import common from '@text/frame';
  import words from '@text/images';
  import { siteName } from './image';
  import { restore } from './restore';

  type Image = Api['ImageOnHold'];
  let { images, projects, site }: { images: Image[]; projects: Api['DeletedProject'][]; site: string } = $props();

  const t = words.deleted;
  const SHOWN_TAGS = 5;
  const replaced = $derived(new Set(projects.filter((project) => project.name_taken).map(({ id }) => id)));
  const nameOf = ({ repository, digest }: Image) => `${repository}@${shortDigest(digest)}`;

  function ask(image: Image) {
    const source = { site, deleted_project: image.deleted_project ?? undefined };
    const action = async () => notify(await restore({ repository: image.repository, digest: image.digest }, source));
    const name = nameOf(image);
    if (image.deleted_project) confirm({ title: t.copyNamed(name), text: t.copyText, submit: t.copy, action });
    else if (image.deleted) void attempt(action);
    else confirm({ title: words.restoreNamed(name), text: t.voidText, submit: words.restore, action });
  }
</script>

<Card title={t.images}>
  <LocalTable
    label={t.images}
    search={t.search}
    columns={[t.image, t.deleted, t.stored, t.until, { label: common.actions, end: true, hidden: true }]}
    rows={images}
    key={(image) => `${image.repository} ${image.digest} ${image.deleted_project}`}
    searched={({ repository, digest, tags }) =>
      [`${repository}@${digest}`, ...tags.map((tag) => `${repository}:${tag}`)].join(' ')}
  >
    {#snippet row(image)}
      <td>
        {nameOf(image)}
        <div class="muted small">
          {image.tags.slice(0, SHOWN_TAGS).join(', ')}
          {#if image.tags.length > SHOWN_TAGS}{words.more(image.tags.length - SHOWN_TAGS)}{/if}
        </div>
        {const parts = $derived(image.took && words.items({ ...image.took, tags: [] }))}
        {#if parts}<div class="muted small">{t.deletedWith(parts)}</div>{/if}
      </td>
      <td>
        {#if image.deleted}
          <Time at={image.deleted.at} />
          <div class="muted small">{t.who(image.deleted.actor, siteName(image.deleted))}</div>
        {:else}
          {image.deleted_project ? t.withProject : t.isVoid}
        {/if}
      </td>
      <td>{t.storedOf(bytes(image.stored), bytes(image.size))}</td>
      <td><Time at={image.until} /></td>
      <td class="end">
        {#if !image.deleted_project}
          <button class="small" aria-label={words.restoreNamed(nameOf(image))} onclick={() => ask(image)}>
            {words.restore}
          </button>
        {:else if replaced.has(image.deleted_project)}
          <button class="small" aria-label={t.copyNamed(nameOf(image))} onclick={() => ask(image)}>{t.copy}</button>
        {:else}
          <span class="muted small">{t.projectFirst}</span>
        {/if}
      </td>
    {/snippet}
    {#snippet empty()}<Empty text={t.noImages} />{/snippet}
  </LocalTable>
</Card>
