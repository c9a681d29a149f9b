<!-- The runs of retention at this site, and their schedule. -->
<script lang="ts">
  import { api, paged, type Api } from '@/api/client';
  import { confirm } from '@/frame/feedback.svelte';
  import type { May } from '@/frame/rights.svelte';
  import {
    Badge,
    Card,
    Empty,
    Field,
    FormDialog,
    Notice,
    PagedTable,
    Status,
    Time,
    type PageQuery,
    type Tone,
  } from '@/parts';
  import common from '@text/frame';
  import words from '@text/retention';
  import { entry } from '../../images/json';
  import { projectPath } from '../project';
  import { asSentence, changedFields } from '../../security/security';
  import RetentionLog from './RetentionLog.svelte';
  import RunDialog from './RunDialog.svelte';

  interface Props {
    project: Api['Project'];
    policy: string;
    may: May;
    /** Set if the project follows the default rules. */
    defaultSchedule?: string | null;
    onstarted: () => void;
  }
  let { project, policy, may, defaultSchedule, onstarted }: Props = $props();

  const t = words.runs;
  const RUNS = '/retentions/{retention_id}/executions';
  const TONES: Record<string, Tone> = { Running: 'info', Success: 'good', Error: 'error' };
  const path = $derived({ retention_id: policy });
  const schedule = $derived(project.metadata?.retention_schedule ?? defaultSchedule ?? t.off);
  let settings = $state<{ retention_schedule: string; retention_without_sites: string }>();
  let shown = $state<number>();

  let isAsking = $state(false);
  let initial = {};

  function editSettings() {
    const retention_without_sites = project.metadata?.retention_without_sites ?? '';
    settings = { retention_schedule: schedule, retention_without_sites };
    initial = { ...settings };
  }
  function saveSettings() {
    const metadata = changedFields(initial, settings!);
    return api.PUT('/projects/{project_name_or_id}', { params: projectPath(project.name), body: { metadata } });
  }
  const stop = (id: number) =>
    confirm({
      title: t.stop,
      text: t.stopText,
      submit: t.stop,
      action: () =>
        api.PATCH(`${RUNS}/{eid}`, { params: { path: { ...path, eid: String(id) } }, body: { action: 'stop' } }),
    });
</script>

<Card title={t.title} lead={t.lead(schedule)}>
  {#snippet actions()}
    {#if may('project', 'update')}<button onclick={editSettings}>{t.schedule}</button>{/if}
    {#if may('tag-retention', 'update')}<button onclick={() => (isAsking = true)}>{t.run}</button>{/if}
  {/snippet}
  <PagedTable
    label={t.title}
    name="runs"
    columns={[t.started, t.by, t.state, t.deleted, { label: common.actions, end: true, hidden: true }]}
    load={(query: PageQuery) => paged(api.GET(RUNS, { params: { path, query } }))}
    fresh={{ topics: ['images'], every: 3000 }}
    key={({ id }) => id}
  >
    {#snippet row(execution)}
      {const { id = 0, status = '', totals, error } = $derived(execution)}
      {const notes = $derived(error ? [error] : (totals?.warnings ?? []))}
      <td><Time at={execution.start_time} /></td>
      <td>{execution.trigger === 'MANUAL' ? execution.operator : t.bySchedule}</td>
      <td>
        <Status tone={status === 'Success' && notes.length ? 'warning' : (TONES[status] ?? 'neutral')}>
          {entry(t.states, status) ?? status}
        </Status>
        {#if execution.dry_run}<Badge>{t.dry}</Badge>{/if}
        {#each notes as note}<div class="muted small">{asSentence(note)}</div>{/each}
      </td>
      <td>{totals ? t.totals(totals.deleted_images ?? 0, totals.images ?? 0) : common.none}</td>
      <td class="end">
        {#if status !== 'Running'}
          <button class="small" aria-label={t.logOf(id)} onclick={() => (shown = id)}>{t.log}</button>
        {:else if may('tag-retention', 'update')}
          <button class="small" onclick={() => stop(id)}>{t.stop}</button>
        {/if}
      </td>
    {/snippet}
    {#snippet empty()}<Empty text={t.none} />{/snippet}
  </PagedTable>
</Card>

{#if settings}
  <FormDialog title={t.schedule} submit={common.save} action={saveSettings} onclose={() => (settings = undefined)}>
    {#if defaultSchedule}<Notice tone="warning">{t.endsDefaults}</Notice>{/if}
    <Field label={t.when} hint={t.scheduleHint} required bind:value={settings.retention_schedule} />
    <Field label={t.without} hint={t.withoutHint} bind:value={settings.retention_without_sites} />
  </FormDialog>
{/if}
{#if isAsking}<RunDialog project={project.name} {policy} {onstarted} onclose={() => (isAsking = false)} />{/if}
{#if shown !== undefined}<RetentionLog {policy} run={shown} onclose={() => (shown = undefined)} />{/if}
