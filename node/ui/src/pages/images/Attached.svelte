<!-- Signatures, SBOMs, reports and whatever else refers to an image. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { bytes } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { Card, Empty, Load, LocalTable, Notice, Time } from '@/parts';
  import common from '@text/frame';
  import words from '@text/images';
  import { AttachmentReader, MOST_ATTACHMENTS, type Subject } from './attachments';
  import DigestLink from './DigestLink.svelte';

  let { subject }: { subject: Subject } = $props();

  const t = words.attached;
  const reader = new AttachmentReader();
  const found = resource(() => untrack(() => reader.attachments(subject)), { topics: ['images', 'mesh'] });
</script>

<Card title={t.title} lead={t.lead}>
  <Load from={found}>
    {#snippet children({ items, isCut })}
      {#if isCut}<Notice tone="warning">{t.cut(MOST_ATTACHMENTS)}</Notice>{/if}
      <LocalTable
        label={t.title}
        columns={[
          words.type,
          words.digest,
          words.artifact.artifactType,
          { label: words.size, end: true },
          words.pushed,
        ]}
        rows={items}
      >
        {#snippet row({ kind, digest, types, size, created, problem })}
          <td class="nowrap">{t.kinds[kind]}</td>
          <td><DigestLink repository={subject.repository} {digest} /></td>
          <td>
            {#each types as type (type)}<div><code>{type}</code></div>{:else}{problem}{/each}
          </td>
          <td class="end">{size === undefined ? common.none : bytes(size)}</td>
          <td><Time at={created} /></td>
        {/snippet}
        {#snippet empty()}<Empty text={t.none} />{/snippet}
      </LocalTable>
    {/snippet}
  </Load>
</Card>
