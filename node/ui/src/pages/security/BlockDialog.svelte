<!-- Blocks the given digest at all sites, or one that the user types. -->
<script lang="ts">
  import { api } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { shortDigest } from '@/frame/format';
  import { Field, FormDialog } from '@/parts';
  import words from '@text/security';
  import InUseAt from '../mesh/inUse/InUseAt.svelte';
  import { watchUsage } from '../mesh/inUse/usage';
  import UsageGaps from '../mesh/inUse/UsageGaps.svelte';
  import { liftDenial } from './security';

  let { digest, onclose }: { digest?: string; onclose: () => void } = $props();

  const t = words.denials;
  const usage = watchUsage();
  let typed = $state('');
  let reason = $state('');

  async function block() {
    const denied_digest = digest ?? typed.trim();
    await api.PUT('/mesh/denials/{denied_digest}', { params: { path: { denied_digest } }, body: { reason } });
    notify(t.done(shortDigest(denied_digest)), () => liftDenial(denied_digest));
  }
</script>

<FormDialog title={digest ? t.open : t.create} submit={t.submit} danger action={block} {onclose}>
  <p>{t.text}</p>
  {#if digest}
    <code>{digest}</code>
  {:else}
    <Field label={words.digest} hint={t.digestHint} required pattern="\s*\w+:\w+\s*" bind:value={typed} />
  {/if}
  {#if digest}<InUseAt {usage} {digest} /><UsageGaps {usage} />{/if}
  <Field label={words.reason} hint={t.reasonHint} required bind:value={reason} />
</FormDialog>
