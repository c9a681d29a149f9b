<!-- The versions of a tag, and the way back to an earlier one. -->
<script lang="ts">
  import { api, ApiError, body, repositoryPath } from '@/api/client';
  import { confirm, messageOf, notify } from '@/frame/feedback.svelte';
  import { shortDigest } from '@/frame/format';
  import { repositoryLink } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { session } from '@/frame/session.svelte';
  import { Badge, Card, Empty, Load, LocalTable, Time } from '@/parts';
  import common from '@text/frame';
  import words from '@text/images';
  import DigestLink from './DigestLink.svelte';
  import { addTag, deleteTag, loadArtifact, loadContents, siteName, type Place } from './image';
  import { restoreImage } from './restore';

  let { place, tag }: { place: Place; tag: string } = $props();

  const t = words.history;
  const HISTORY = '/mesh/projects/{project_name}/repositories/{repository_name}/tags/{tag_name}/history';
  const repository = $derived(place.repository);

  function absent(error: unknown): undefined {
    if (!(error instanceof ApiError && error.status === 404)) throw error;
  }

  // The newest version need not be in force: it may be void, or have lost a conflict.
  const found = resource(
    async () => {
      const params = { path: { ...repositoryPath(repository), tag_name: tag } };
      const [versions = [], artifact] = await Promise.all([
        body(api.GET(HISTORY, { params })).catch(absent),
        loadArtifact(repository, tag).catch(absent),
      ]);
      const inForce = versions.find((version) => !version.void && version.digest === artifact?.digest);
      return { versions, current: artifact?.digest, inForce };
    },
    { topics: ['images', 'mesh'] },
  );

  /** The API sets only new tags. So the image is checked first, and the tag is put back if setting it fails. */
  async function move(from: string | undefined, to: string) {
    await loadContents(repository, to).catch((error) => {
      if (error.status !== 404 || !session.isAdmin) throw error;
      return restoreImage(repository, [to]);
    });
    if (from) await deleteTag(repository, from, tag);
    await addTag(repository, to, tag).catch(async (error) => {
      const isBack = !from || (await addTag(repository, from, tag).catch(() => false));
      throw isBack ? error : new Error(t.lost(tag, messageOf(error)));
    });
    notify(t.done(tag, shortDigest(to)));
  }

  const restore = (from: string | undefined, to: string) =>
    confirm({
      title: t.question(tag, shortDigest(to)),
      text: from ? t.text : t.textAbsent,
      submit: words.restore,
      action: () => move(from, to),
    });
</script>

<Card title={t.title(tag)} lead={t.lead}>
  <Load from={found}>
    {#snippet children({ versions, current, inForce })}
      {const mayRestore = $derived(place.may('tag', 'create') && (!current || place.may('tag', 'delete')))}
      {#if versions.some((version) => version.void)}<p class="muted">{t.voidText}</p>{/if}
      <LocalTable
        label={t.title(tag)}
        columns={[t.image, words.when, words.by, words.site, { label: common.actions, end: true, hidden: true }]}
        rows={versions}
      >
        {#snippet row(version)}
          {const { digest } = $derived(version)}
          <td>
            <div class="row">
              {#if digest}<DigestLink {repository} {digest} />{:else}{t.deleted}{/if}
              {#if version === inForce}<Badge tone="good">{t.current}</Badge>{/if}
              {#if version.void}<Badge tone="error">{t.isVoid}</Badge>{/if}
            </div>
          </td>
          <td><Time at={version.at} exact /></td>
          <td>{version.actor || common.none}</td>
          <td>{siteName(version) || common.none}</td>
          <td class="end">
            {#if digest && digest !== current && !version.void}
              <div class="row">
                {#if current}
                  <a
                    class="button small"
                    aria-label={t.compareNamed(shortDigest(digest))}
                    href={repositoryLink(repository, { tab: 'compare', a: digest, b: tag })}
                  >
                    {t.compare}
                  </a>
                {/if}
                {#if mayRestore}
                  <button
                    class="small"
                    aria-label={words.restoreNamed(shortDigest(digest))}
                    onclick={() => restore(current, digest)}
                  >
                    {words.restore}
                  </button>
                {/if}
              </div>
            {/if}
          </td>
        {/snippet}
        {#snippet empty()}<Empty text={t.none} />{/snippet}
      </LocalTable>
    {/snippet}
  </Load>
</Card>
