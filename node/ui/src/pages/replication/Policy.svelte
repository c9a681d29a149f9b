<!-- One policy: what it says, how far its sites are, and its history. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { attempt, confirm } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { go, link } from '@/frame/router.svelte';
  import { Badge, Card, Load, Page } from '@/parts';
  import common from '@text/frame';
  import menu from '@text/menu';
  import t from '@text/replication';
  import { loadStatus, policyPath, PROGRESS } from './policies';
  import PolicyDialog from './PolicyDialog.svelte';
  import PolicyHistory from './PolicyHistory.svelte';
  import Progress from './Progress.svelte';

  let { id }: { id: string } = $props();

  const found = resource(
    async () => {
      const policy = await body(api.GET('/mesh/policies/{policy_id}', { params: policyPath(id) }));
      const params = { path: { project_name_or_id: String(policy.project_id) } };
      const headers = { 'X-Is-Resource-Name': 'false' };
      const project = policy.project_id
        ? (await body(api.GET('/projects/{project_name_or_id}', { params, headers }))).name
        : undefined;
      return { policy, project };
    },
    { topics: ['access'] },
  );
  const name = $derived(found.data?.policy.name);
  const project = $derived(found.data?.project);
  const status = resource(async () => (name ? loadStatus({ policy: name, project }) : undefined), PROGRESS);
  const policies = link('/replication', { tab: 'policies' });
  let isEditing = $state(false);

  const run = () =>
    attempt(
      () => api.POST('/mesh/replication-runs', { params: { query: { policy: name ?? '', project } } }),
      t.policies.started,
    );

  const remove = () =>
    confirm({
      title: t.remove(name ?? ''),
      text: t.policies.removeText,
      submit: common.delete,
      action: () => api.DELETE('/mesh/policies/{policy_id}', { params: policyPath(id) }).then(() => go(policies)),
    });
</script>

<Page
  title={name ?? t.policy}
  lead={found.data?.policy.description}
  trail={[{ label: menu.replication, href: policies }]}
>
  {#snippet badges()}
    {#if found.data?.policy.disabled}<Badge>{t.policies.disabled}</Badge>{/if}
  {/snippet}
  {#snippet actions()}
    {#if found.data}
      {#if found.data.policy.mode === 'scheduled'}<button onclick={run}>{t.policies.run}</button>{/if}
      <button onclick={() => (isEditing = true)}>{common.edit}</button>
      <button onclick={remove}>{common.delete}</button>
    {/if}
  {/snippet}
  <Load from={found}>
    {#snippet children({ policy })}
      <Card>
        <dl class="facts">
          <dt>{t.appliesTo}</dt>
          <dd>{project ?? t.allProjects}</dd>
          {#each ['selects', 'places', 'moves'] as const as part (part)}
            <dt>{t.policies[part]}</dt>
            <dd>{policy[part]}</dd>
          {/each}
        </dl>
      </Card>
      <Card title={t.progress.title}>
        <Load from={status}>
          {#snippet children(answer)}<Progress policies={answer?.policies ?? []} />{/snippet}
        </Load>
      </Card>
      <PolicyHistory id={policy.id} name={policy.name} {project} />
      {#if isEditing}<PolicyDialog {policy} {project} onclose={() => (isEditing = false)} />{/if}
    {/snippet}
  </Load>
</Page>
