<!-- Creates a rule for an outside registry, or changes one. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { allPages, api, type Api } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { Check, Field, FormDialog, Load, Select } from '@/parts';
  import common from '@text/frame';
  import words from '@text/replication';
  import { changedFields, optionsOf } from '../security/security';
  import { rulePath } from './policies';

  let { rule, onclose }: { rule?: Api['ReplicationPolicy']; onclose: () => void } = $props();

  const t = words.outside;
  const old = untrack(() => rule);
  const initial = {
    name: old?.name ?? '',
    direction: old?.from ? 'from' : 'to',
    upstream: old?.to || old?.from || '',
    repositories: old?.repositories ?? '',
    tags: old?.tags ?? '',
    versions: old?.versions ?? '',
    newest: old?.newest || null,
    platforms: old?.platforms?.join(' ') ?? '',
    dest_namespace: old?.dest_namespace ?? '',
    flatten: old?.flatten ?? '1',
    when: old?.when ?? 'manual',
    speed: old && old.speed > 0 ? old.speed : null,
    override: old?.override ?? true,
    replicate_deletion: old?.replicate_deletion ?? false,
    enabled: old?.enabled ?? true,
  };
  const form = $state({ ...initial });
  const upstreams = resource(() => allPages((query) => api.GET('/registries', { params: { query } })));

  const request = ({ direction, upstream, speed, newest, platforms, ...rest }: typeof initial) => ({
    ...rest,
    [direction]: upstream,
    speed: speed ?? 0,
    newest: newest ?? 0,
    platforms: direction === 'from' ? platforms.split(/[\s,]+/).filter(Boolean) : [],
  });

  async function save() {
    if (!old) await api.POST('/replication/policies', { body: request(form) });
    else {
      const body = changedFields(request(initial), request(form));
      await api.PUT('/replication/policies/{id}', { params: rulePath(old.id), body });
    }
    notify(words.saved(form.name));
  }
</script>

<FormDialog title={old ? words.edit(old.name) : t.create} submit={common.save} action={save} {onclose}>
  <Field label={words.name} required field="name" bind:value={form.name} />
  <Select label={t.direction} options={optionsOf(t.directions)} bind:value={form.direction} />
  <Load from={upstreams}>
    {#snippet children(all)}
      {const options = $derived(all.map(({ name }) => ({ value: name, label: name })))}
      <Select label={t.upstream} required {options} bind:value={form.upstream} />
    {/snippet}
  </Load>
  <Field label={t.repositories} hint={t.repositoriesHint} field="repositories" bind:value={form.repositories} />
  <Field label={t.tags} hint={t.tagsHint} field="tags" bind:value={form.tags} />
  <Field label={t.versions} hint={t.versionsHint} field="versions" bind:value={form.versions} />
  <Field label={t.newest} type="number" min={0} field="newest" bind:value={form.newest} />
  {#if form.direction === 'from'}<Field
      label={t.platforms}
      hint={t.platformsHint}
      field="platforms"
      bind:value={form.platforms}
    />{/if}
  <Field label={t.namespace} hint={t.namespaceHint} field="dest_namespace" bind:value={form.dest_namespace} />
  {#if form.dest_namespace}<Field
      label={t.flatten}
      hint={t.flattenHint}
      field="flatten"
      bind:value={form.flatten}
    />{/if}
  <Field label={t.when} hint={t.whenHint} suggestions={['manual', 'event']} field="when" bind:value={form.when} />
  <Field label={t.speed} type="number" min={0} field="speed" bind:value={form.speed} />
  <Check label={t.overrides} bind:checked={form.override} />
  <Check label={t.deletes} hint={t.deletesHint} bind:checked={form.replicate_deletion} />
  <Check label={t.enabled} bind:checked={form.enabled} />
</FormDialog>
