<!-- The kinds of jobs: when they run, and a way to run one now. -->
<script lang="ts">
  import { api, body, type Api } from '@/api/client';
  import { attempt } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { Badge, Field, FormDialog, Notice, Table, Time } from '@/parts';
  import common from '@text/frame';
  import t from '@text/operations';
  import { JOBS, startJob, there } from './site';

  let { schedules }: { schedules: Api['JobSchedule'][] } = $props();

  /** Without `when` the job runs now. */
  let form = $state<{ kind: string; parameters: string; when?: string }>();
  const paramsOf = (kind: string) => ({ params: { path: { job_kind: kind } }, ...there() });
  const textOf = (parameters: object) => (Object.keys(parameters).length ? JSON.stringify(parameters) : '');

  function parse(text: string): Record<string, unknown> {
    try {
      const value = JSON.parse(text.trim() || '{}');
      if (value?.constructor === Object) return value;
    } catch {
      // The message below says what is expected.
    }
    throw new Error(t.badParameters);
  }

  async function submit({ kind, when, parameters }: NonNullable<typeof form>) {
    if (when === undefined) return startJob({ kind, parameters: parse(parameters) });
    await api.PUT('/mesh/job-schedules/{job_kind}', {
      ...paramsOf(kind),
      body: { when, parameters: parse(parameters) },
    });
  }

  const reset = (kind: string) =>
    attempt(() => api.DELETE('/mesh/job-schedules/{job_kind}', paramsOf(kind)), t.wasReset);

  const queueOf = (job_type: string) => ({ params: { path: { job_type } }, ...there() });
  const scheduler = resource(() => body(api.GET('/schedules/{job_type}/paused', queueOf('scheduler'))), JOBS);
  const steer = (queue: string, action: 'pause' | 'resume') =>
    attempt(() => api.PUT('/jobservice/queues/{job_type}', { ...queueOf(queue), body: { action } }));
</script>

{#if scheduler.data?.paused}
  <Notice tone="warning">
    {t.schedulerPaused}
    {#snippet action()}
      <button class="small" onclick={() => steer('scheduler', 'resume')}>{t.resumeScheduler}</button>
    {/snippet}
  </Notice>
{/if}
<Table
  label={t.jobTabs.schedules}
  columns={[t.kind, t.schedule, t.lastRun, t.nextRun, { label: common.actions, hidden: true, end: true }]}
  rows={schedules}
>
  {#snippet row({ kind, summary, when, parameters, is_default, last_run, next_run, paused })}
    <td>
      {kind}
      <div class="muted small">{summary}</div>
    </td>
    <td>
      {#if when === 'off'}<span class="muted">{t.off}</span>{:else}<code>{when}</code>{/if}
      {#if textOf(parameters)}<div><code class="muted">{textOf(parameters)}</code></div>{/if}
    </td>
    <td><Time at={last_run} /></td>
    <td>
      {#if paused}<Badge tone="warning">{t.paused}</Badge>{:else}<Time at={next_run} />{/if}
    </td>
    <td class="end">
      <!-- An import runs in the command line, which only reports here. -->
      {#if kind !== 'import'}
        <div class="row">
          {#if !is_default}<button class="small" aria-label={t.resetKind(kind)} onclick={() => reset(kind)}>
              {t.reset}
            </button>{/if}
          <button
            class="small"
            aria-label={`${paused ? t.resume : t.pause} ${kind}`}
            onclick={() => steer(kind, paused ? 'resume' : 'pause')}
          >
            {paused ? t.resume : t.pause}
          </button>
          <button
            class="small"
            aria-label={t.editKind(kind)}
            onclick={() => (form = { kind, when, parameters: textOf(parameters) })}
          >
            {common.edit}
          </button>
          <button
            class="small"
            aria-label={t.runKind(kind)}
            onclick={() => (form = { kind, parameters: textOf(parameters) })}
          >
            {t.runNow}
          </button>
        </div>
      {/if}
    </td>
  {/snippet}
</Table>

{#if form}
  {const isNow = $derived(form.when === undefined)}
  {const deletes = $derived(/older_than|untagged_after|"now"/.test(form.parameters))}
  <FormDialog
    title={isNow ? t.runTitle(form.kind) : t.editKind(form.kind)}
    submit={isNow ? t.runNow : common.save}
    danger={deletes}
    action={() => submit(form!)}
    onclose={() => (form = undefined)}
  >
    {#if !isNow}<Field label={t.schedule} hint={t.scheduleHint} bind:value={form.when} required />{/if}
    <Field label={t.parameters} hint={t.parametersHint} rows={2} bind:value={form.parameters} />
    {#if deletes}<Notice tone="warning">{t.deletesImages}</Notice>{/if}
  </FormDialog>
{/if}
