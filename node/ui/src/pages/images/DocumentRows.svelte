<!-- Gives the rows of one kind from all attached documents, and says which were read and which were not. -->
<script lang="ts" generics="Row">
  import { untrack, type Snippet } from 'svelte';
  import { shortDigest } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { Load, Notice } from '@/parts';
  import words from '@text/images';
  import { AttachmentReader, type Subject } from './attachments';
  import DigestLink from './DigestLink.svelte';
  import { MOST_ROWS, type Reading } from './documents';

  interface Props {
    subject: Subject;
    rowsOf: (reading: Reading) => Row[] | undefined;
    /** Rows with the same identity are shown once, as the first document has them. */
    identity: (row: Row) => string;
    children: Snippet<[Row[]]>;
    /** Shown if no document of this kind was read. */
    absent: Snippet;
  }
  let { subject, rowsOf, identity, children: table, absent }: Props = $props();

  const t = words.documents;
  const reader = new AttachmentReader();

  async function load() {
    const { readings, unread, isCut } = await reader.documents(subject);
    const sources = readings.filter(rowsOf);
    const rows = new Map<string, Row>();
    for (const row of sources.flatMap((source) => rowsOf(source) ?? [])) {
      if (!rows.has(identity(row))) rows.set(identity(row), row);
    }
    const isLong = rows.size > MOST_ROWS || sources.some((source) => rowsOf(source)!.length > MOST_ROWS);
    return { sources, unread, rows: [...rows.values()].slice(0, MOST_ROWS), isCut: isCut || isLong };
  }
  const found = resource(() => untrack(load), { topics: ['images', 'mesh'] });
</script>

<Load from={found}>
  {#snippet children({ sources, unread, rows, isCut })}
    {#each unread as { digest, why }, index (index)}
      <Notice tone="warning">{t.unread(shortDigest(digest), why)}</Notice>
    {/each}
    {#if isCut}<Notice tone="warning">{t.cut}</Notice>{/if}
    {#if sources.length}
      <div class="row small">
        <span class="muted">{t.sources}</span>
        {#each sources as { format, digest }, index (index)}
          <span class="row tight"><span>{format}</span><DigestLink repository={subject.repository} {digest} /></span>
        {/each}
      </div>
      {@render table(rows)}
    {:else}
      {@render absent()}
    {/if}
  {/snippet}
</Load>
