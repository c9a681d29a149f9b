<!-- Blocks the given digest at all sites, or one that the user types. -->
<script lang="ts">
  import { allPages, api } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { shortDigest } from '@/frame/format';
  import { parseImage, wholeDigest } from '@/frame/imageName';
  import { resource } from '@/frame/resource.svelte';
  import { Field, FormDialog, Notice } from '@/parts';
  import words from '@text/security';
  import InUseAt from '../mesh/inUse/InUseAt.svelte';
  import { watchUsage } from '../mesh/inUse/usage';
  import UsageGaps from '../mesh/inUse/UsageGaps.svelte';
  import { DECISIONS, liftDenial } from './security';

  let { digest, onclose }: { digest?: string; onclose: () => void } = $props();

  const t = words.denials;
  const usage = watchUsage();
  let typed = $state('');
  let reason = $state('');

  const denied_digest = $derived(digest ?? parseImage(typed).digest ?? '');
  const loadDenials = () => allPages((query) => api.GET('/mesh/denials', { params: { query } }));
  const denials = resource(loadDenials, DECISIONS);
  const present = $derived(denials.data?.find((it) => it.digest === denied_digest));

  async function block() {
    const path = { denied_digest: digest ?? (await wholeDigest(typed, 'digest')) };
    const setReason = (reason: string) =>
      api.PUT('/mesh/denials/{denied_digest}', { params: { path }, body: { reason } });
    const earlier = (await loadDenials()).find((it) => it.digest === path.denied_digest);
    await setReason(reason);
    const name = shortDigest(path.denied_digest);
    if (earlier) notify(t.reasonChanged(name), () => setReason(earlier.reason));
    else notify(t.done(name), () => liftDenial(path.denied_digest));
  }
</script>

<FormDialog title={digest ? t.open : t.create} submit={t.submit} danger action={block} {onclose}>
  <p>{t.text}</p>
  {#if digest}
    <code>{digest}</code>
  {:else}
    <Field label={words.digest} hint={t.digestHint} required field="digest" bind:value={typed} />
  {/if}
  {#if digest}<InUseAt {usage} {digest} /><UsageGaps {usage} />{/if}
  {#if present}<Notice tone="info">{t.already(present.reason)}</Notice>{/if}
  <Field label={words.reason} hint={t.reasonHint} required field="reason" bind:value={reason} />
</FormDialog>
