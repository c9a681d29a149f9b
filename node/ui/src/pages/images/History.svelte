<!-- The versions of a tag, and the way back to an earlier one. -->
<script lang="ts">
  import { api, ApiError, body, repositoryPath } from '@/api/client';
  import { confirm, notify } from '@/frame/feedback.svelte';
  import { shortDigest } from '@/frame/format';
  import { repositoryLink } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { session } from '@/frame/session.svelte';
  import { Badge, Card, Empty, Load, LocalTable, Time } from '@/parts';
  import common from '@text/frame';
  import words from '@text/images';
  import DigestLink from './DigestLink.svelte';
  import { loadArtifact, siteName, type Place } from './image';
  import { restore } from './restore';

  let { place, tag }: { place: Place; tag: string } = $props();

  const t = words.history;
  const TAG = '/mesh/projects/{project_name}/repositories/{repository_name}/tags/{tag_name}';
  const repository = $derived(place.repository);
  const mayRestore = $derived(!place.isCache && place.may('repository', 'push'));

  function absent(error: unknown): undefined {
    if (!(error instanceof ApiError && error.status === 404)) throw error;
  }

  // The newest version need not be in force: it may be void, or have lost a conflict.
  const found = resource(
    async () => {
      const params = { path: { ...repositoryPath(repository), tag_name: tag } };
      const [versions = [], artifact] = await Promise.all([
        body(api.GET(`${TAG}/history`, { params })).catch(absent),
        loadArtifact(repository, tag).catch(absent),
      ]);
      const inForce = versions.find((version) => !version.void && version.digest === artifact?.digest);
      return { versions, current: artifact?.digest, inForce };
    },
    { topics: ['images', 'mesh'] },
  );

  async function move(digest: string, isDeleted: boolean) {
    const params = { path: { ...repositoryPath(repository), tag_name: tag } };
    if (isDeleted) await restore({ repository, digest });
    // The restore may have brought the tag back, with its age.
    const current = isDeleted ? await loadArtifact(repository, tag).catch(absent) : undefined;
    if (current?.digest !== digest) await api.PUT(TAG, { params, body: { digest } });
    notify(t.done(tag, shortDigest(digest)));
  }

  const ask = (to: string, isDeleted: boolean) =>
    confirm({
      title: t.question(tag, shortDigest(to)),
      text: isDeleted ? `${t.restoresImage} ${t.text}` : t.text,
      submit: words.restore,
      action: () => move(to, isDeleted),
    });
</script>

<Card title={t.title(tag)} lead={t.lead}>
  <Load from={found}>
    {#snippet children({ versions, current, inForce })}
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
              {#if version.image_deleted}<Badge>{t.imageDeleted}</Badge>{/if}
              {#if version.void}<Badge tone="error">{t.isVoid}</Badge>{/if}
            </div>
          </td>
          <td><Time at={version.at} exact /></td>
          <td>{version.actor || common.none}</td>
          <td>{siteName(version) || common.none}</td>
          <td class="end">
            {#if digest && digest !== current && !version.void}
              <div class="row">
                {#if current && !version.image_deleted}
                  <a
                    class="button small"
                    aria-label={t.compareNamed(shortDigest(digest))}
                    href={repositoryLink(repository, { tab: 'compare', a: digest, b: tag })}
                  >
                    {t.compare}
                  </a>
                {/if}
                {#if mayRestore && version.image_deleted && !session.isAdmin}
                  <span class="muted small">{t.askAdministrator}</span>
                {:else if mayRestore}
                  <button
                    class="small"
                    aria-label={words.restoreNamed(shortDigest(digest))}
                    onclick={() => ask(digest, !!version.image_deleted)}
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
      {#if versions.some((version) => version.earlier_removed)}<p class="muted">{t.earlierRemoved}</p>{/if}
    {/snippet}
  </Load>
</Card>
