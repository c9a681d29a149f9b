<!-- Creates a gate, or changes one. It can't begin to enforce here: that comes after a dry run. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { api, type Api } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { Check, Field, FormDialog, Load, Notice, Select } from '@/parts';
  import common from '@text/frame';
  import words from '@text/security';
  import { wordsOf } from '../mesh/labels';
  import { scopeOf } from '../projects/labels';
  import { changedFields, changeGate, loadSigners, optionsOf } from './security';

  let { projectId, gate, onclose }: { projectId?: number; gate?: Api['GateInfo']; onclose: () => void } = $props();

  const t = words.gates;
  const old = untrack(() => gate);
  const wasEnforced = old?.mode === 'enforce';
  const period = (text = '') => (text === '0' ? '' : text);
  const initial = {
    name: old?.name ?? '',
    description: old?.description ?? '',
    mode: old?.mode ?? 'warn',
    signed: [...(old?.signed ?? [])],
    severity: old?.severity ?? 'off',
    fixable: old?.fixable ?? false,
    grace: period(old?.grace),
    unknown: old?.unknown ?? 'deny',
    wait: old?.wait ?? '10s',
    max_age: period(old?.max_age),
    hold: old?.hold ?? false,
    bind_pushers: old?.bind_pushers ?? true,
    repositories: old?.repositories.join(' ') ?? '',
    scanned_at: old?.scanned_at.join(' ') ?? '',
  };
  const form = $state({ ...initial });
  const looksAtFindings = $derived(form.severity !== 'off');

  /** Labels by name. One that the gate names is offered even if its entry is gone. */
  const signers = resource(async () => {
    const lists = await Promise.all([loadSigners(), projectId === undefined ? [] : loadSigners(projectId)]);
    const offered = lists.flat().filter(({ purposes }) => purposes.includes('image'));
    return new Map([
      ...initial.signed.map((name) => [name, name] as const),
      ...offered.map(({ name, revoked }) => [name, revoked ? t.revoked(name) : name] as const),
    ]);
  });
  const choose = (name: string, isChosen: boolean) =>
    (form.signed = [...form.signed.filter((other) => other !== name), ...(isChosen ? [name] : [])]);

  // A pattern may hold commas, as in {web,api}/**.
  const request = (fields: typeof initial) => ({
    ...fields,
    repositories: fields.repositories.split(/,?\s+/).filter(Boolean),
    scanned_at: wordsOf(fields.scanned_at),
  });

  async function save() {
    if (!form.signed.length && !looksAtFindings) throw new Error(t.needsRule);
    if (old) await changeGate(old, changedFields(request(initial), request(form)));
    else await api.POST('/mesh/gates', { body: { ...request(form), ...scopeOf(projectId) } });
    notify(words.saved(form.name));
  }
</script>

<FormDialog title={old ? words.edit(old.name) : t.create} submit={common.save} action={save} {onclose}>
  {#if wasEnforced}<Notice tone="warning">{t.isEnforced}</Notice>{/if}
  <Field label={words.name} hint={words.nameHint} required maxlength={64} field="name" bind:value={form.name} />
  <fieldset class="stack tight">
    <legend>{t.signedBy}</legend>
    <Load from={signers}>
      {#snippet children(labels)}
        {#each labels as [name, label] (name)}
          <Check {label} bind:checked={() => form.signed.includes(name), (isChosen) => choose(name, isChosen)} />
        {:else}
          <p class="muted small">{t.noSigners}</p>
        {/each}
      {/snippet}
    </Load>
  </fieldset>
  <Select label={t.severity} options={optionsOf(t.severities)} bind:value={form.severity} />
  {#if looksAtFindings}
    <Check label={t.fixable} bind:checked={form.fixable} />
    <Field label={t.grace} hint={t.graceHint} field="grace" bind:value={form.grace} />
    <Select label={t.unknown} options={optionsOf(t.unknowns)} bind:value={form.unknown} />
  {/if}
  <Select
    label={t.mode}
    hint={wasEnforced ? undefined : t.modeHint}
    options={optionsOf(t.modeChoices).filter(({ value }) => wasEnforced || value !== 'enforce')}
    bind:value={form.mode}
  />
  <details open={!!(initial.repositories || initial.hold || initial.max_age || initial.scanned_at)}>
    <summary>{words.more}</summary>
    <div class="stack">
      <Field label={words.description} maxlength={1024} field="description" bind:value={form.description} />
      <Field label={t.repositories} hint={t.repositoriesHint} field="repositories" bind:value={form.repositories} />
      <Check label={t.hold} hint={t.holdHint} bind:checked={form.hold} />
      <Check label={t.bindPushers} hint={t.bindPushersHint} bind:checked={form.bind_pushers} />
      {#if looksAtFindings}
        <Field label={t.maxAge} hint={t.maxAgeHint} field="max_age" bind:value={form.max_age} />
        <Field label={t.wait} hint={t.waitHint} field="wait" bind:value={form.wait} />
        <Field label={t.scannedAt} hint={t.scannedAtHint} field="scanned_at" bind:value={form.scanned_at} />
      {/if}
    </div>
  </details>
</FormDialog>
