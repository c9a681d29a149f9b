<!-- The notice on the page of a tag whose push waits for its gates. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { artifactLink } from '@/frame/links';
  import { Notice } from '@/parts';
  import words from '@text/security';
  import { asSentence } from './security';

  let { pending, hasImage }: { pending: Api['HeldTagInfo']; hasImage: boolean } = $props();

  const t = words.held;
  const reasons = $derived([...new Set(pending.objections.map(({ message }) => asSentence(message)))]);
</script>

<Notice tone="warning">
  {hasImage ? t.replaces(pending.tag) : t.waits(pending.tag)}
  {reasons.join(' ') || t.passes}
  {#snippet action()}
    {#if pending.digest}<a class="button small" href={artifactLink(pending.repository, pending.digest)}>
        {t.openImage}
      </a>{/if}
  {/snippet}
</Notice>
