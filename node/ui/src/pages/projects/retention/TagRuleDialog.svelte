<!-- Creates a retention rule or an immutability rule, or changes the given one. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { notify } from '@/frame/feedback.svelte';
  import { Check, Field, FormDialog, Select } from '@/parts';
  import common from '@text/frame';
  import t from '@text/retention';
  import { optionsOf } from '../../security/security';
  import { saveRule, type Rule, type RuleKind } from './rules';
  import { changedFields } from '../../security/security';

  let { kind, project, given, onclose }: { kind: RuleKind; project: string; given?: Rule; onclose: () => void } =
    $props();

  const COUNTS = ['newest', 'last_pulled'] as const;
  const PERIODS = ['pushed_within', 'pulled_within'] as const;
  const old = untrack(() => given);
  const oldPeriod = PERIODS.find((limit) => old && old[limit] !== '0');
  const oldLimit: string = COUNTS.find((limit) => old?.[limit]) ?? oldPeriod ?? (old?.nothing ? 'nothing' : 'all');
  const form = $state({
    name: old?.name ?? '',
    repositories: old?.repositories.join(' ') ?? '',
    exceptRepositories: old?.except_repositories.join(' ') ?? '',
    tags: old?.tags.join(' ') ?? '',
    exceptTags: old?.except_tags.join(' ') ?? '',
    versions: old?.versions ?? '',
    labels: old?.labels?.join(', ') ?? '',
    untagged: old?.untagged ?? false,
    disabled: old?.disabled ?? false,
    limit: old ? oldLimit : 'newest',
    count: old?.newest || old?.last_pulled || 10,
    period: (oldPeriod && old?.[oldPeriod]?.replace(/m$/, 'min')) ?? '90d',
  });

  // A space within braces does not end a pattern.
  const patterns = (text: string) => text.split(/\s+(?![^{]*\})/);

  function request() {
    const { name, versions, disabled, untagged, limit } = form;
    const selection = {
      name,
      versions: versions.trim(),
      disabled,
      repositories: patterns(form.repositories),
      except_repositories: patterns(form.exceptRepositories),
      tags: patterns(form.tags),
      except_tags: patterns(form.exceptTags),
    };
    const keeping = {
      newest: limit === 'newest' ? form.count : 0,
      last_pulled: limit === 'last_pulled' ? form.count : 0,
      pushed_within: limit === 'pushed_within' ? form.period : '0',
      pulled_within: limit === 'pulled_within' ? form.period : '0',
      nothing: limit === 'nothing',
    };
    if (kind === 'immutable') return { selection, keeping: {} };
    return { selection: { ...selection, untagged, labels: form.labels.split(',') }, keeping };
  }
  const initial = untrack(request);

  async function save() {
    const { selection, keeping } = request();
    // A rule has one limit, so its fields go together.
    const isNewLimit = !old || JSON.stringify(keeping) !== JSON.stringify(initial.keeping);
    const changed = old ? changedFields(initial.selection, selection) : selection;
    await saveRule(kind, project, old?.id, { ...changed, ...(isNewLimit && keeping) });
    notify(t.saved(form.name));
  }
</script>

<FormDialog title={old ? t.edit(old.name) : t[kind].create} submit={common.save} action={save} {onclose}>
  <Field label={t.name} hint={t.nameHint} required maxlength={64} field="name" bind:value={form.name} />
  {#if kind !== 'immutable'}
    <Select label={t.keeps} options={optionsOf(t.limits)} bind:value={form.limit} />
    {#if COUNTS.some((limit) => limit === form.limit)}
      <Field label={t.count} type="number" required min={1} field="newest last_pulled" bind:value={form.count} />
    {:else if PERIODS.some((limit) => limit === form.limit)}
      <Field
        label={t.period}
        hint={t.periodHint}
        required
        field="pushed_within pulled_within"
        bind:value={form.period}
      />
    {/if}
  {/if}
  <Field label={t.repositories} hint={t.repositoriesHint} field="repositories" bind:value={form.repositories} />
  <Field label={t.exceptRepositories} field="except_repositories" bind:value={form.exceptRepositories} />
  <Field label={t.tags} hint={t.tagsHint} field="tags" bind:value={form.tags} />
  <Field label={t.exceptTags} field="except_tags" bind:value={form.exceptTags} />
  <Field label={t.versions} hint={t.versionsHint} field="versions" bind:value={form.versions} />
  {#if kind !== 'immutable'}
    <Field label={t.labels} hint={t.labelsHint} field="labels" bind:value={form.labels} />
    <Check label={t.untagged} bind:checked={form.untagged} />
  {/if}
  <Check label={t.disabled} bind:checked={form.disabled} />
</FormDialog>
