<!-- Removes a site: lists the images that only it has, and hands them over first. -->
<script lang="ts">
  import { onDestroy } from 'svelte';
  import { api, ApiError, at, body, type Api } from '@/api/client';
  import { asPreviewed } from '@/frame/confirmed';
  import { notify } from '@/frame/feedback.svelte';
  import { bytes } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { Check, Dialog, Field, Form, Meter, Notice, Prose } from '@/parts';
  import t from '@text/copies';
  import common from '@text/frame';
  import mesh from '@text/mesh';
  import { followJob } from '../operations/follow';

  let { name, onclose }: { name: string; onclose: () => void } = $props();

  const SHOWN = 10;
  const check = resource(() => body(api.POST('/mesh/last-copies', { body: { site: name } })), { immutable: true });
  let remaining = $state.raw<Api['LastCopies']>();
  let progress = $state.raw<Api['JobProgress'] | null>();
  let typed = $state('');
  let force = $state(false);
  let isOpen = true;
  onDestroy(() => (isOpen = false));

  const found = $derived(remaining ?? check.data);
  const handsOver = $derived(!remaining && !!found?.reachable && found.total > 0);
  const needsForce = $derived(found ? !!found.refusal && !handsOver : !!check.error);
  const isReady = $derived(needsForce ? force : !!found);

  async function handOver(site: string) {
    const { id } = await body(
      api.POST('/mesh/jobs', { body: { kind: 'hand-over', parameters: { site: name } }, ...at(site) }),
    );
    const onward = (job: Api['JobInfo']) => {
      progress = job.progress;
      return isOpen;
    };
    const job = await followJob(id!, onward, site);
    if (job.state !== 'succeeded') throw new ApiError(0, job.error ?? t.stopped);
    return (job.result as { remaining: Api['LastCopies'] }).remaining;
  }

  async function remove() {
    if (handsOver || (!remaining && found?.verifies_copies)) {
      const { checked_by, node } = found!;
      remaining = await handOver(checked_by).finally(() => (progress = undefined));
      if (remaining.node !== node) throw new Error(common.previewChanged);
      if (remaining.refusal || !isOpen) return;
    }
    const request = { site: name, how: 'retired', force: force || undefined, fingerprint: found?.fingerprint } as const;
    await asPreviewed(api.POST('/mesh/endings', { body: request }), () => {
      [remaining, force] = [undefined, false];
      check.reload();
    });
    notify(mesh.removed(name));
    onclose();
  }
</script>

<Dialog title={mesh.removeTitle(name)} wide {onclose}>
  <Form
    submit={handsOver ? t.handOverAndRemove : mesh.remove}
    action={remove}
    danger
    disabled={typed.trim() !== name || !isReady}
    oncancel={onclose}
  >
    <p>{t.lead}</p>
    <div class="stack tight" role="status">
      {#if !found}
        {#if check.error}
          <Notice tone="error"><Prose text={check.error.message} /></Notice>
        {:else}
          <p class="muted">{t.checking}</p>
        {/if}
      {:else if !found.refusal}
        <Notice tone="good">{t.none}</Notice>
      {:else if !found.reachable}
        <Notice tone="error">{t.unreachable(found.total)}</Notice>
      {:else if handsOver}
        <Notice tone="warning">{t.toHandOver(found.total)}</Notice>
      {:else}
        <Notice tone="error">{t.notHandedOver(found.total)}</Notice>
      {/if}
    </div>
    {#if found?.total}
      <ul>
        {#each found.images.slice(0, SHOWN) as { image, bytes: size, problem }, index (index)}
          <li>
            {image} <span class="muted nowrap">{bytes(size)}</span>
            {#if problem}<div class="muted small"><Prose text={problem} /></div>{/if}
          </li>
        {/each}
        {#if found.total > SHOWN}<li class="muted">{t.andMore(found.total - SHOWN)}</li>{/if}
      </ul>
      {#if found.offline.length}<p class="muted">{t.offline(found.offline)}</p>{/if}
    {/if}
    {#if found?.obstacle}<Notice tone="error"><Prose text={found.obstacle} /></Notice>{/if}
    {#each found?.dependents ?? [] as text (text)}<Notice tone="warning"><Prose {text} /></Notice>{/each}
    {#if progress?.total}
      <Meter
        value={progress.done}
        max={progress.total}
        text={t.progress(progress.done, progress.total)}
        warns={false}
      />
    {/if}
    {#if needsForce}<Check label={t.force} bind:checked={force} />{/if}
    <Field label={common.typeToConfirm(name)} bind:value={typed} />
  </Form>
</Dialog>

<style>
  ul {
    margin: 0;
    padding-left: 1.25rem;
    overflow-wrap: anywhere;
  }
</style>
