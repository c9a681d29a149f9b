<!-- The versions of a policy, the newest first. -->
<script lang="ts">
  import { api, paged, type Api } from '@/api/client';
  import { confirm } from '@/frame/feedback.svelte';
  import { Card, PagedTable, Time, type PageQuery } from '@/parts';
  import common from '@text/frame';
  import words from '@text/replication';
  import { entry } from '../images/json';
  import { policyPath } from './policies';

  let { id, name, project }: { id: number; name: string; project?: string } = $props();

  const t = words.history;
  const load = ({ page, page_size }: PageQuery) =>
    paged(api.GET('/mesh/placement/history', { params: { query: { page, page_size, policy_name: name, project } } }));

  const rollBack = ({ version, policy }: Api['PolicyVersion']) =>
    confirm({
      title: t.rollBackTo(version),
      text: t.rollBackText,
      submit: t.rollBack,
      action: () => api.PUT('/mesh/policies/{policy_id}', { params: policyPath(id), body: policy as Api['PolicyReq'] }),
    });
</script>

<Card title={t.title}>
  <PagedTable
    label={t.title}
    name="history"
    columns={[t.version, t.when, t.who, t.changes, { label: common.actions, end: true, hidden: true }]}
    {load}
    fresh={{ topics: ['access'] }}
  >
    {#snippet row(version)}
      <td>{version.version}</td>
      <td><Time at={version.time} /></td>
      <td>{t.by(version.actor, version.site)}</td>
      <td>
        {#if version.action === 'changed'}
          {#each version.changes as { field, before, after } (field)}<div>{t.change(field, before, after)}</div>{/each}
        {:else}{entry(t.actions, version.action)}{/if}
      </td>
      <td class="end">
        {#if version.policy && !version.current}
          <button class="small" aria-label={t.rollBackTo(version.version)} onclick={() => rollBack(version)}>
            {t.rollBack}
          </button>
        {/if}
      </td>
    {/snippet}
    {#snippet empty()}{/snippet}
  </PagedTable>
</Card>
