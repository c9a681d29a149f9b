<!-- Creates a policy, or changes one. It can be saved once its preview is shown. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { api, body, type Api } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { Check, Dialog, Field, Form, Select } from '@/parts';
  import common from '@text/frame';
  import words from '@text/replication';
  import { scopeOf } from '../projects/labels';
  import { loadProject } from '../projects/project';
  import { changedFields, optionsOf } from '../security/security';
  import { formOf, requestOf, type TextField } from './form';
  import Plan from './Plan.svelte';
  import { policyPath } from './policies';

  let { policy, onclose }: { policy?: Api['PolicyInfo']; onclose: () => void } = $props();

  const t = words.form;
  const old = untrack(() => policy);
  const initial = formOf(old);
  const FILTERS = [
    'except_tags',
    'versions',
    'labels',
    'media_types',
    'platforms',
    'pushed_within',
    'pulled_within',
  ] as const;
  const form = $state({ ...initial });
  let project = $state('');
  let previewed = $state.raw<{ typed: string; plan: Api['PolicyPlan'] }>();

  const isMeshWide = $derived(old ? !old.project_id : !project.trim());
  const typed = $derived(JSON.stringify([form, project]));
  const plan = $derived(previewed?.typed === typed ? previewed.plan : undefined);

  async function request(): Promise<Api['PolicyReq']> {
    if (old) return changedFields(requestOf(initial), requestOf(form));
    if (isMeshWide) return { ...requestOf(form), ...scopeOf() };
    const { project_id } = await loadProject(project.trim()).catch((error) =>
      Promise.reject([403, 404].includes(error.status) ? new Error(t.noProject(project)) : error),
    );
    return { ...requestOf(form), projects: [], ...scopeOf(project_id) };
  }

  async function preview() {
    const asked = typed;
    const answer = api.POST('/mesh/placement/plan', { body: { id: old?.id, policy: await request() } });
    previewed = { typed: asked, plan: await body(answer) };
  }

  async function save() {
    if (old) await api.PUT('/mesh/policies/{policy_id}', { params: policyPath(old.id), body: await request() });
    else await api.POST('/mesh/policies', { body: await request() });
    notify(words.saved(form.name));
    onclose();
  }
</script>

{#snippet fields(names: readonly TextField[])}
  {#each names as name (name)}<Field
      label={t.fields[name][0]}
      hint={t.fields[name][1]}
      bind:value={form[name]}
    />{/each}
{/snippet}

<Dialog title={old ? words.edit(old.name) : words.policies.create} wide {onclose}>
  <Form submit={plan ? common.save : t.preview} action={plan ? save : preview} oncancel={onclose}>
    <div class="pairs">
      <Field label={words.name} hint={words.nameHint} required maxlength={64} bind:value={form.name} />
      {#if !old}<Field label={t.project} hint={t.projectHint} bind:value={project} />{/if}
      <Field label={words.description} maxlength={1024} bind:value={form.description} />
    </div>
    <h3>{t.what}</h3>
    <div class="pairs">
      {#if isMeshWide}{@render fields(['projects'])}{/if}
      {@render fields(['repositories', 'tags', 'newest'])}
    </div>
    <details open={initial.untagged || FILTERS.some((name) => initial[name])}>
      <summary>{t.more}</summary>
      <div class="pairs">
        {@render fields(FILTERS)}
        <Check label={t.untagged} bind:checked={form.untagged} />
      </div>
    </details>
    <h3>{t.where}</h3>
    <div class="pairs">
      {@render fields(['sites', 'min_copies', 'allowed_regions'])}
      <Check label={t.prune} hint={t.pruneHint} bind:checked={form.prune} />
    </div>
    <h3>{t.how}</h3>
    <div class="pairs">
      <Select label={t.mode} options={optionsOf(t.modes)} bind:value={form.mode} />
      {#if form.mode === 'scheduled'}{@render fields(['schedule'])}{/if}
      {@render fields(['priority', 'windows', 'time_zone', 'rate', 'monthly_bytes'])}
      <Check label={t.disabled} hint={t.disabledHint} bind:checked={form.disabled} />
    </div>
    {#if plan}<Plan {plan} />{/if}
  </Form>
</Dialog>

<style>
  .pairs {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(min(100%, 17rem), 1fr));
    align-items: start;
    gap: 1rem;
  }
</style>
