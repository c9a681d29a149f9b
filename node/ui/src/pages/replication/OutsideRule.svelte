<!-- One rule for an outside registry, with its executions at the site that runs it. -->
<script lang="ts">
  import { api, at, body, paged } from '@/api/client';
  import { attempt, confirm, messageOf } from '@/frame/feedback.svelte';
  import { bytes, count } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { address, changedLink, go, link } from '@/frame/router.svelte';
  import { Badge, Card, Empty, Load, Page, PagedTable, Status, Time, type PageQuery } from '@/parts';
  import common from '@text/frame';
  import menu from '@text/menu';
  import words from '@text/replication';
  import { JOBS } from '../operations/site';
  import OutsideRuleDialog from './OutsideRuleDialog.svelte';
  import OutsideTasks from './OutsideTasks.svelte';
  import { rulePath, RUN_TONES } from './policies';

  let { id }: { id: string } = $props();

  const t = words.outside;
  const found = resource(() => body(api.GET('/replication/policies/{id}', { params: rulePath(id) })), {
    topics: ['access'],
  });
  const site = $derived(found.data?.site);
  const chosen = $derived(parseInt(address.value('execution')));
  const list = link('/replication', { tab: 'outside' });
  let isEditing = $state(false);

  const load = ({ page, page_size }: PageQuery) =>
    paged(
      api.GET('/replication/executions', {
        params: { query: { page, page_size, policy_id: Number(id) } },
        ...at(site),
      }),
    );

  const start = (dry_run: boolean) =>
    attempt(
      () => api.POST('/replication/executions', { body: { policy_id: Number(id), dry_run }, ...at(site) }),
      t.started,
    );

  function stop(execution: number) {
    const params = { path: { execution_id: String(execution) } };
    return attempt(() => api.PUT('/replication/executions/{execution_id}', { params, ...at(site) }));
  }

  const remove = () =>
    confirm({
      title: words.remove(found.data?.name ?? ''),
      text: t.removeText,
      submit: common.delete,
      action: () => api.DELETE('/replication/policies/{id}', { params: rulePath(id) }).then(() => go(list)),
    });
</script>

<Page
  title={found.data?.name ?? t.rule}
  lead={found.data?.description}
  trail={[{ label: menu.replication, href: list }]}
>
  {#snippet badges()}
    {#if found.data?.enabled === false}<Badge>{words.policies.disabled}</Badge>{/if}
  {/snippet}
  {#snippet actions()}
    {#if found.data}
      <button onclick={() => start(true)}>{t.dryRun}</button>
      <button onclick={() => start(false)}>{words.policies.run}</button>
      <button onclick={() => (isEditing = true)}>{common.edit}</button>
      <button onclick={remove}>{common.delete}</button>
    {/if}
  {/snippet}
  <Load from={found}>
    {#snippet children(rule)}
      <Card>
        <dl class="facts">
          {#each [[t.direction, t.way(rule.to, rule.from)], [t.repositories, rule.repositories || t.all], [t.tags, rule.tags || t.all], [t.versions, rule.versions || t.all], [t.newest, rule.newest || t.all], [t.platforms, rule.platforms?.join(', ') || t.all], [t.namespace, rule.dest_namespace || common.none], [t.when, rule.when], [t.runsAt, rule.site]] as [name, value] (name)}
            <dt>{name}</dt>
            <dd>{value}</dd>
          {/each}
        </dl>
      </Card>
      {#if chosen}{#key chosen}<OutsideTasks execution={chosen} {site} />{/key}{/if}
      <Card title={t.executions}>
        <PagedTable
          label={t.executions}
          columns={[
            words.name,
            words.state,
            t.begun,
            { label: t.tasks, end: true },
            { label: t.copied, end: true },
            { label: common.actions, end: true, hidden: true },
          ]}
          {load}
          fresh={JOBS}
        >
          {#snippet row(run)}
            <td>
              <a href={changedLink({ execution: run.id, 'tasks-page': '' })}>{t.execution(run.id)}</a>
              {#if run.dry_run}<Badge>{t.dryRun}</Badge>{/if}
            </td>
            <td>
              <Status tone={RUN_TONES[run.status]}>{t.statuses[run.status]}</Status>
              {#if run.status_text}<div class="small">{messageOf(run.status_text)}</div>{/if}
            </td>
            <td><Time at={run.start_time} /></td>
            <td class="end">{words.of(count(run.succeed), count(run.total))}</td>
            <td class="end">{bytes(run.bytes)}</td>
            <td class="end">
              {#if run.status === 'InProgress'}
                <button class="small" aria-label={t.stopNamed(run.id)} onclick={() => stop(run.id)}>{t.stop}</button>
              {/if}
            </td>
          {/snippet}
          {#snippet empty()}<Empty text={t.noExecutions} />{/snippet}
        </PagedTable>
      </Card>
      {#if isEditing}<OutsideRuleDialog {rule} onclose={() => (isEditing = false)} />{/if}
    {/snippet}
  </Load>
</Page>
