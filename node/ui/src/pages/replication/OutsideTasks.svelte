<!-- The repositories of one execution, each with its log. -->
<script lang="ts">
  import { api, at, body, paged, type Api } from '@/api/client';
  import { attempt, messageOf } from '@/frame/feedback.svelte';
  import { bytes } from '@/frame/format';
  import { Card, Code, Dialog, Empty, PagedTable, Status, type PageQuery } from '@/parts';
  import common from '@text/frame';
  import words from '@text/replication';
  import { JOBS } from '../operations/site';
  import { RUN_TONES } from './policies';

  let { execution, site }: { execution: number; site?: string } = $props();

  const t = words.outside;
  const TASKS = '/replication/executions/{execution_id}/tasks';
  const path = $derived({ execution_id: String(execution) });
  let log = $state<{ title: string; text: string }>();

  const load = ({ page, page_size }: PageQuery) =>
    paged(api.GET(TASKS, { params: { path, query: { page, page_size } }, ...at(site) }));

  const showLog = (task: Api['ReplicationTask']) =>
    attempt(async () => {
      const params = { path: { ...path, task_id: String(task.id) } };
      const text = await body(api.GET(`${TASKS}/{task_id}/log`, { params, parseAs: 'text', ...at(site) }));
      log = { title: t.logOf(task.src_resource), text: text ?? '' };
    });
</script>

<Card title={t.execution(execution)}>
  <PagedTable
    label={t.execution(execution)}
    name="tasks"
    columns={[
      t.source,
      t.destination,
      words.state,
      { label: t.copied, end: true },
      { label: common.actions, end: true, hidden: true },
    ]}
    {load}
    fresh={JOBS}
  >
    {#snippet row(task)}
      <td>{task.src_resource}</td>
      <td>{task.dst_resource}</td>
      <td>
        <Status tone={RUN_TONES[task.status]}>{t.statuses[task.status]}</Status>
        {#if task.status_text}<div class="small">{messageOf(task.status_text)}</div>{/if}
      </td>
      <td class="end">{bytes(task.bytes)}</td>
      <td class="end">
        <button class="small" aria-label={t.logOf(task.src_resource)} onclick={() => showLog(task)}>{t.log}</button>
      </td>
    {/snippet}
    {#snippet empty()}<Empty text={t.noTasks} />{/snippet}
  </PagedTable>
</Card>

{#if log}
  <Dialog title={log.title} wide onclose={() => (log = undefined)}><Code label={t.log} text={log.text} /></Dialog>
{/if}
