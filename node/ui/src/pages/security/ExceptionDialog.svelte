<!-- Makes an exception from the gates of a project, or changes the one with `id`. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { api, type Api } from '@/api/client';
  import { now } from '@/frame/clock.svelte';
  import { notify } from '@/frame/feedback.svelte';
  import { pathIn, wholeDigest } from '@/frame/imageName';
  import { session } from '@/frame/session.svelte';
  import { Check, Field, FormDialog, Select } from '@/parts';
  import common from '@text/frame';
  import words from '@text/security';
  import { projectPath } from '../projects/project';
  import { changedFields, optionsOf } from './security';

  interface Props {
    project: string;
    id?: number;
    given: Omit<Api['ExceptionReq'], 'id' | 'ended' | 'creation_time' | 'update_time'>;
    onclose: () => void;
  }
  let { project, id, given, onclose }: Props = $props();

  const t = words.exceptions;
  const day = (ahead: number) => new Date(now() + ahead * 86_400_000).toISOString().slice(0, 10);
  const initial = untrack(() => ({
    name: given.name ?? '',
    rule: given.rule ?? 'finding',
    cve: given.cve ?? '',
    package: given.package ?? '',
    repository: given.repository ?? '',
    digest: given.digest ?? '',
    until: given.until?.slice(0, 10) ?? day(30),
    reason: given.reason ?? '',
    floor: given.floor ?? false,
  }));
  const form = $state({ ...initial });
  const isFinding = $derived(form.rule === 'finding');

  async function save() {
    const repository = await pathIn(project, form.repository);
    const digest = form.digest.trim() && (await wholeDigest(form.digest, 'digest'));
    const wanted = { ...form, repository, digest, ...(isFinding ? {} : { cve: '', package: '' }) };
    const { path } = projectPath(project);
    if (id === undefined) {
      await api.POST('/mesh/projects/{project_name_or_id}/exceptions', { params: { path }, body: wanted });
    } else {
      await api.PUT('/mesh/projects/{project_name_or_id}/exceptions/{exception_id}', {
        params: { path: { ...path, exception_id: String(id) } },
        body: changedFields(initial, wanted),
      });
    }
    notify(words.saved(form.name));
  }
</script>

<FormDialog title={id === undefined ? t.create : words.edit(initial.name)} submit={common.save} action={save} {onclose}>
  <Field label={words.name} hint={words.nameHint} required maxlength={64} field="name" bind:value={form.name} />
  <Field label={words.reason} required maxlength={1024} field="reason" bind:value={form.reason} />
  <Field label={t.until} hint={t.untilHint} type="date" required max={day(400)} field="until" bind:value={form.until} />
  <Select label={t.rule} options={optionsOf(t.rules)} bind:value={form.rule} />
  {#if isFinding}
    <Field label={t.cve} hint={t.cveHint} required maxlength={64} field="cve" bind:value={form.cve} />
    <Field label={t.package} hint={t.optional} maxlength={256} field="package" bind:value={form.package} />
  {/if}
  <Field
    label={t.repository}
    hint={t.repositoryHint}
    required
    field="repository repositories"
    bind:value={form.repository}
  />
  <Field
    label={t.digest}
    hint={isFinding ? t.digestHint : undefined}
    required={!isFinding}
    field="digest"
    bind:value={form.digest}
  />
  {#if session.isAdmin}<Check label={t.floor} bind:checked={form.floor} />{/if}
</FormDialog>
