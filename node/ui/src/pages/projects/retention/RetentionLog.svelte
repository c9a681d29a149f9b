<!-- What a run of retention did with each image, one repository at a time. -->
<script lang="ts">
  import { allPages, api, body } from '@/api/client';
  import { resource } from '@/frame/resource.svelte';
  import { Code, Dialog, Empty, Load, Select } from '@/parts';
  import words from '@text/retention';
  import { shortened } from '../../security/security';

  let { policy, run, onclose }: { policy: string; run: number; onclose: () => void } = $props();

  const t = words.runs;
  const TASKS = '/retentions/{retention_id}/executions/{eid}/tasks';
  const path = $derived({ retention_id: policy, eid: String(run) });
  let task = $state('1');
  const tasks = resource(() => allPages((query) => api.GET(TASKS, { params: { path, query } })), { immutable: true });
  const log = resource(
    async () =>
      tasks.data?.length
        ? body(api.GET(`${TASKS}/{tid}`, { params: { path: { ...path, tid: task } }, parseAs: 'text' }))
        : '',
    { immutable: true },
  );
</script>

<Dialog title={t.logOf(run)} wide {onclose}>
  <Load from={tasks}>
    {#snippet children(all)}
      {#if all.length}
        <Select
          label={t.repository}
          options={all.map(({ id, repository = '', retained = 0, total = 0 }) => ({
            value: String(id),
            label: t.task(repository, retained, total),
          }))}
          bind:value={task}
        />
        <Load from={log}>{#snippet children(text)}<Code label={t.log} text={shortened(text)} />{/snippet}</Load>
      {:else}
        <Empty text={t.noLog} />
      {/if}
    {/snippet}
  </Load>
</Dialog>
