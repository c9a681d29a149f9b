<!-- The sides of one conflict, and the choice between them. -->
<script lang="ts">
  import { api, type Api } from '@/api/client';
  import { confirm, notify } from '@/frame/feedback.svelte';
  import { repositoryLink } from '@/frame/links';
  import { Badge, Card, Table, Time } from '@/parts';
  import common from '@text/frame';
  import words from '@text/images';
  import DigestLink from './DigestLink.svelte';
  import { siteName, splitImageName } from './image';

  let { conflict }: { conflict: Api['OpenConflict'] } = $props();

  const t = words.conflicts;
  const { kind, what, subject, project, heads, sides } = $derived(conflict);
  const tag = $derived(kind === 'tag' ? splitImageName(what) : undefined);
  const title = $derived(tag ? what : t.other(kind, subject || what, project));
  const digests = $derived([...new Set(heads.flatMap(({ digest }) => digest ?? []))]);

  function keep({ digest, record, site }: Api['HistoryEntry']) {
    const version = tag && digest ? { repository: tag.repository, tag: tag.reference, digest } : { record };
    const action = () => api.POST('/mesh/node/conflicts', { body: version }).then(() => notify(t.kept(site)));
    confirm({ title: t.question(site), text: tag ? t.tagText : t.otherText, submit: t.keep, action });
  }
</script>

<Card {title} lead={tag ? t.tagLead : t.otherLead}>
  {#snippet actions()}
    {#if tag && digests.length > 1}
      <a class="button small" href={repositoryLink(tag.repository, { tab: 'compare', a: digests[1], b: digests[0] })}>
        {t.compare}
      </a>
    {/if}
  {/snippet}
  {#if sides > heads.length}<p class="muted">{t.cut(sides)}</p>{/if}
  <Table
    label={title}
    columns={[words.site, t.version, words.by, words.when, { label: common.actions, end: true, hidden: true }]}
    rows={heads}
  >
    {#snippet row(side)}
      <td>{siteName(side)}</td>
      <td>
        <div class="row">
          {#if tag && side.digest}
            <DigestLink repository={tag.repository} digest={side.digest} />
            {#if side === heads[0]}<Badge tone="good">{t.inForce}</Badge>{/if}
          {:else if side.differences?.length}
            <div>
              {#each side.differences as { name, value }, index (index)}<div>{t.field(name, value)}</div>{/each}
            </div>
          {:else}
            <span title={side.record}>{t.record(side.record.slice(0, 12))}</span>
          {/if}
        </div>
      </td>
      <td>{side.actor}</td>
      <td><Time at={side.at} exact /></td>
      <td class="end">
        <button class="small" aria-label={t.keepNamed(side.site)} onclick={() => keep(side)}>{t.keep}</button>
      </td>
    {/snippet}
  </Table>
</Card>
