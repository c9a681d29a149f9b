<!-- Creates a policy or changes one, in steps. It is saved from its preview. -->
<script lang="ts">
  import { onDestroy, untrack } from 'svelte';
  import { allPages, api, ApiError, body, type Api } from '@/api/client';
  import { asPreviewed } from '@/frame/confirmed';
  import { notify } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { Check, Dialog, Field, Form, Load, Notice, Select } from '@/parts';
  import common from '@text/frame';
  import words from '@text/replication';
  import { isMember, loadSites } from '../mesh/sites';
  import { followJob } from '../operations/follow';
  import { scopeOf } from '../projects/labels';
  import { isCache } from '../projects/project';
  import { changedFields, optionsOf } from '../security/security';
  import Chips from './Chips.svelte';
  import { formOf, listOf, requestOf, type TextField } from './form';
  import Plan from './Plan.svelte';
  import { policyPath } from './policies';
  import SiteSelector from './SiteSelector.svelte';
  import Windows from './Windows.svelte';

  let {
    policy,
    project: given = '',
    onclose,
  }: { policy?: Api['PolicyInfo']; project?: string; onclose: () => void } = $props();

  const t = words.form;
  const old = untrack(() => policy);
  const initial = formOf(old);
  const STEPS = ['images', 'sites', 'transfer', 'preview'] as const;
  const FILTERS = [
    'newest',
    'except_tags',
    'versions',
    'labels',
    'media_types',
    'platforms',
    'pushed_within',
    'pulled_within',
  ] as const;
  const ZONES = [...new Set(['', initial.time_zone, ...Intl.supportedValuesOf('timeZone')])];

  const form = $state({ ...initial });
  let projectName = $state(untrack(() => given));
  let step = $state<(typeof STEPS)[number]>('images');
  let previewed = $state.raw<{ request: Api['PolicyReq']; plan: Api['PolicyPlan'] }>();
  let examined = $state<number>();
  let isOpen = true;
  onDestroy(() => (isOpen = false));

  const projects = resource(() => allPages((query) => api.GET('/projects', { params: { query } })), {
    immutable: true,
  });
  const members = resource(async () => (await loadSites()).filter(isMember), { immutable: true });
  const project = $derived(projects.data?.find(({ name }) => name === projectName));
  const ofCache = $derived(!!project && isCache(project));
  /** A change needs no walk through all steps. */
  const next = $derived(old ? 'preview' : STEPS[STEPS.indexOf(step) + 1]);

  function requested(): Api['PolicyReq'] {
    if (old) return changedFields(requestOf(initial), requestOf(form));
    return { ...requestOf(form, ofCache), ...(project && { projects: [] }), ...scopeOf(project?.project_id) };
  }

  /** The whole plan, if its job succeeds. Closing the dialog stops the job. */
  async function planOf(job: string) {
    const { state, error } = await followJob(job, ({ progress }) => {
      examined = progress?.done ?? 0;
      return isOpen;
    });
    if (state === 'succeeded') return body(api.POST('/mesh/placement/plan', { body: { job } }));
    if (!isOpen) await api.POST('/mesh/jobs/{job}/stop', { params: { path: { job } } });
    else throw new ApiError(0, error ?? words.plan.stopped);
  }

  async function advance() {
    if (next === 'preview') await preview();
    else step = next;
  }

  async function preview() {
    const request = requested();
    const params = { query: { background: true } };
    let plan = await body(api.POST('/mesh/placement/plan', { params, body: { id: old?.id, policy: request } }));
    if (plan.job) plan = (await planOf(plan.job).finally(() => (examined = undefined))) ?? plan;
    [previewed, step] = [{ request, plan }, 'preview'];
  }

  async function save() {
    const body = { ...previewed!.request, fingerprint: previewed!.plan.fingerprint ?? undefined };
    const request: Promise<unknown> = old
      ? api.PUT('/mesh/policies/{policy_id}', { params: policyPath(old.id), body })
      : api.POST('/mesh/policies', { body });
    await asPreviewed(request, preview);
    notify(words.saved(form.name));
    onclose();
  }
</script>

{#snippet fields(names: readonly TextField[])}
  {#each names as name (name)}
    <Field label={t.fields[name][0]} hint={t.fields[name][1]} field={name} bind:value={form[name]} />
  {/each}
{/snippet}

{#snippet images()}
  <div class="pairs">
    <Field
      label={words.name}
      hint={words.nameHint}
      required
      autofocus
      maxlength={64}
      field="name"
      bind:value={form.name}
    />
    <Load from={projects}>
      {#snippet children(all)}
        <Select
          label={t.project}
          hint={projectName ? undefined : t.projectHint}
          disabled={!!old || !!given}
          options={[
            { value: '', label: words.allProjects },
            ...all.map((it) => ({ value: it.name, label: isCache(it) ? t.cache(it.name) : it.name })),
          ]}
          bind:value={projectName}
        />
      {/snippet}
    </Load>
    {#if ofCache}
      {#each ['repositories', 'tags'] as const as name (name)}
        <Field label={t.fields[name][0]} hint={t.cacheHints[name]} required field={name} bind:value={form[name]} />
      {/each}
      {@render fields(['platforms'])}
    {:else}
      {@render fields(projectName ? ['repositories', 'tags'] : ['repositories', 'tags', 'projects'])}
    {/if}
    <Field label={words.description} maxlength={1024} field="description" bind:value={form.description} />
  </div>
  {#if ofCache}
    <Notice tone="info">{t.cacheText}</Notice>
  {:else}
    <details open={untrack(() => form.untagged || FILTERS.some((name) => form[name]))}>
      <summary>{t.more}</summary>
      <div class="pairs">
        {@render fields(FILTERS)}
        <Check label={t.untagged} bind:checked={form.untagged} />
      </div>
    </details>
  {/if}
{/snippet}

{#snippet places()}
  <Load from={members}>
    {#snippet children(sites)}
      <SiteSelector {sites} bind:text={form.sites} />
      {#if !ofCache}
        {const regions = $derived(sites.flatMap(({ labels }) => labels.region ?? []).sort())}
        <div class="pairs">
          {@render fields(['min_copies'])}
          <Chips
            label={t.fields.allowed_regions[0]}
            hint={regions.length ? t.fields.allowed_regions[1] : t.noRegions}
            values={regions}
            bind:chosen={
              () => listOf('allowed_regions', form.allowed_regions), (all) => (form.allowed_regions = all.join(' '))
            }
          />
        </div>
        <Check label={t.prune} hint={t.pruneHint} bind:checked={form.prune} />
      {/if}
    {/snippet}
  </Load>
{/snippet}

{#snippet transfer()}
  <div class="pairs">
    <Select
      label={t.mode}
      options={optionsOf(t.modes).filter(({ value }) => !ofCache || value !== 'on-pull')}
      bind:value={form.mode}
    />
    {@render fields(ofCache ? ['priority'] : ['priority', 'rate', 'monthly_bytes'])}
    {#if form.mode === 'scheduled'}{@render fields(['schedule'])}{/if}
    <Windows bind:text={form.windows} />
    <Select
      label={t.fields.time_zone[0]}
      hint={t.fields.time_zone[1]}
      options={ZONES.map((value) => ({ value, label: value || t.defaultZone }))}
      bind:value={form.time_zone}
    />
  </div>
  <Check label={t.disabled} hint={t.disabledHint} bind:checked={form.disabled} />
{/snippet}

<Dialog title={old ? words.edit(old.name) : words.policies.create} wide {onclose}>
  <Form
    submit={step === 'preview' ? common.save : next === 'preview' ? t.steps.preview : t.next}
    action={step === 'preview' ? save : advance}
    disabled={!!projectName && !project}
    oncancel={onclose}
  >
    <div class="steps">
      {#each STEPS as name, index (name)}
        <button
          type="button"
          aria-current={name === step ? 'step' : undefined}
          disabled={name === 'preview' && step !== name}
          onclick={({ currentTarget }) => currentTarget.form!.reportValidity() && (step = name)}
        >
          {index + 1}. {t.steps[name]}
        </button>
      {/each}
    </div>
    {#if examined !== undefined}<p role="status">{words.plan.progress(examined)}</p>
    {:else if step === 'preview'}<Plan plan={previewed!.plan} />{:else}{@render { images, sites: places, transfer }[
        step
      ]()}{/if}
  </Form>
</Dialog>

<style>
  .pairs {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(min(100%, 17rem), 1fr));
    align-items: start;
    gap: 1rem;
  }
  .steps {
    display: flex;
    gap: 0.35rem;
  }
  .steps button {
    flex: 1;
    justify-content: start;
    padding: 0;
    border: 0;
    border-top: 3px solid var(--line);
    border-radius: 0;
    color: var(--muted);
  }
  .steps button[aria-current] {
    border-color: var(--accent);
    color: var(--accent);
  }
</style>
