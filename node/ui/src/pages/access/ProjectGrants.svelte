<!-- Roles that apply to some repositories of a project. -->
<script lang="ts">
  import { api, paged, type Api } from '@/api/client';
  import { confirm, notify } from '@/frame/feedback.svelte';
  import type { May } from '@/frame/rights.svelte';
  import { Card, Empty, PagedTable, type PageQuery } from '@/parts';
  import t from '@text/access';
  import common from '@text/frame';
  import MemberDialog from './MemberDialog.svelte';
  import { addGrant } from './members';
  import { roleName } from './permissions';

  let { project, may }: { project: string; may: May } = $props();
  let isAdding = $state(false);

  function remove(grant: Api['Grant']) {
    const path = { project_name_or_id: project, grant_id: String(grant.id) };
    confirm({
      title: t.grants.askRemove(grant.entity_name, grant.repository),
      text: t.grants.removeText,
      submit: t.remove,
      async action() {
        await api.DELETE('/mesh/projects/{project_name_or_id}/grants/{grant_id}', { params: { path } });
        notify(t.grants.removed(grant.entity_name), () => addGrant(path.project_name_or_id, grant));
      },
    });
  }
</script>

<Card title={t.grants.title} lead={t.grants.lead}>
  {#snippet actions()}
    {#if may('member', 'create')}<button onclick={() => (isAdding = true)}>{t.grants.add}</button>{/if}
  {/snippet}
  <PagedTable
    label={t.grants.title}
    name="grants"
    columns={[t.name, t.members.kind, t.grants.repositories, t.members.role, { label: common.actions, hidden: true }]}
    load={(query: PageQuery) =>
      paged(
        api.GET('/mesh/projects/{project_name_or_id}/grants', {
          params: { path: { project_name_or_id: project }, query },
        }),
      )}
    fresh={{ topics: ['access'] }}
    key={(grant) => grant.id}
  >
    {#snippet row(grant)}
      <td>{grant.entity_name}</td>
      <td>{grant.entity_type === 'g' ? t.members.group : t.members.user}</td>
      <td><code>{project}/{grant.repository}</code></td>
      <td>{roleName(grant.role_name)}</td>
      <td class="end">
        {#if may('member', 'delete')}
          <button
            class="small danger"
            aria-label={t.grants.removeOne(grant.entity_name, grant.repository)}
            onclick={() => remove(grant)}
          >
            {t.remove}
          </button>
        {/if}
      </td>
    {/snippet}
    {#snippet empty()}<Empty text={t.grants.none} />{/snippet}
  </PagedTable>
</Card>
{#if isAdding}<MemberDialog {project} isGrant onclose={() => (isAdding = false)} />{/if}
