<!-- The digests that no site serves. -->
<script lang="ts">
  import { api, paged } from '@/api/client';
  import { shortDigest } from '@/frame/format';
  import { artifactLink, repositoryLink } from '@/frame/links';
  import { Card, Empty, PagedTable, type PageQuery } from '@/parts';
  import common from '@text/frame';
  import words from '@text/security';
  import InUseAt from '../mesh/inUse/InUseAt.svelte';
  import { watchUsage } from '../mesh/inUse/usage';
  import UsageGaps from '../mesh/inUse/UsageGaps.svelte';
  import BlockDialog from './BlockDialog.svelte';
  import { confirmUnblock, DECISIONS } from './security';

  const t = words.denials;
  const usage = watchUsage();
  let isDenying = $state(false);
</script>

<Card title={t.title} lead={t.lead}>
  {#snippet actions()}<button class="primary" onclick={() => (isDenying = true)}>{t.create}</button>{/snippet}
  <UsageGaps {usage} />
  <PagedTable
    label={t.title}
    columns={[words.image, words.digest, words.reason, { label: common.actions, end: true, hidden: true }]}
    load={({ page, page_size }: PageQuery) =>
      paged(api.GET('/mesh/denials', { params: { query: { page, page_size, with_images: true } } }))}
    fresh={DECISIONS}
    key={({ digest }) => digest}
  >
    {#snippet row({ digest, reason, images })}
      <td>
        {#each images ?? [] as { repository, tags } (repository)}
          {#each tags as tag (tag)}<div><a href={artifactLink(repository, tag)}>{repository}:{tag}</a></div>
          {:else}<div><a href={repositoryLink(repository)}>{repository}</a></div>{/each}
        {:else}<span class="muted">{t.notHere}</span>{/each}
        <InUseAt {usage} {digest} />
      </td>
      <td><code>{digest}</code></td>
      <td>{reason}</td>
      <td class="end">
        <button class="small" aria-label={t.liftNamed(shortDigest(digest))} onclick={() => confirmUnblock(digest)}>
          {t.lift}
        </button>
      </td>
    {/snippet}
    {#snippet empty()}<Empty text={t.none} />{/snippet}
  </PagedTable>
</Card>

{#if isDenying}<BlockDialog onclose={() => (isDenying = false)} />{/if}
