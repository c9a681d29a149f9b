<!-- The kinds of jobs: when they run, and a way to run one now. -->
<script lang="ts">
  import { api, body, type Api } from '@/api/client';
  import { attempt } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { Badge, Notice, Table, Time } from '@/parts';
  import common from '@text/frame';
  import t from '@text/operations';
  import JobDialog from './JobDialog.svelte';
  import { describeParameters } from './parameters';
  import { JOBS, there } from './site';

  let { schedules }: { schedules: Api['JobSchedule'][] } = $props();

  let form = $state.raw<{ schedule: Api['JobSchedule']; isNow: boolean }>();
  const paramsOf = (kind: string) => ({ params: { path: { job_kind: kind } }, ...there() });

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
  {#snippet row(schedule)}
    {const { kind, summary, when, parameters, fields, is_default, last_run, next_run, paused } = $derived(schedule)}
    <td>
      {kind}
      <div class="muted small">{summary}</div>
    </td>
    <td>
      {#if when === 'off'}<span class="muted">{t.off}</span>{:else}<code>{when}</code>{/if}
      {#each describeParameters(parameters, fields) as { name, label, text } (name)}<div class="muted small">
          {label}: {text}
        </div>{/each}
    </td>
    <td><Time at={last_run} /></td>
    <td>
      {#if paused}<Badge tone="warning">{t.paused}</Badge>{:else}<Time at={next_run} />{/if}
    </td>
    <td class="end">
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
        <button class="small" aria-label={t.editKind(kind)} onclick={() => (form = { schedule, isNow: false })}>
          {common.edit}
        </button>
        <button class="small" aria-label={t.runKind(kind)} onclick={() => (form = { schedule, isNow: true })}>
          {t.runNow}
        </button>
      </div>
    </td>
  {/snippet}
</Table>

{#if form}<JobDialog {...form} onclose={() => (form = undefined)} />{/if}
