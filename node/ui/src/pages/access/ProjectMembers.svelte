<!-- The members of a project, and below them the rights on single repositories. -->
<script lang="ts">
  import { allPages, api, body, type Api } from '@/api/client';
  import { confirm, notify } from '@/frame/feedback.svelte';
  import { shell } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { projectRights } from '@/frame/rights.svelte';
  import { session } from '@/frame/session.svelte';
  import { Card, Command, Empty, Load, LocalTable } from '@/parts';
  import t from '@text/access';
  import common from '@text/frame';
  import { tellRobotsLeft } from './lists';
  import MemberDialog from './MemberDialog.svelte';
  import { addMember, isLastAdministrator } from './members';
  import { roleName } from './permissions';
  import ProjectGrants from './ProjectGrants.svelte';

  type Member = Api['ProjectMemberEntity'];
  let { project }: { project: Api['Project'] } = $props();

  const name = $derived(project.name);
  const may = projectRights(() => project.project_id);
  const members = resource(
    () => {
      const path = { project_name_or_id: name };
      return allPages((query) => api.GET('/projects/{project_name_or_id}/members', { params: { path, query } }));
    },
    { topics: ['access'] },
  );
  let editing = $state<{ member?: Member }>();

  function remove(member: Member) {
    const path = { project_name_or_id: name, mid: String(member.id) };
    const isOwn = !session.isAdmin && member.entity_type === 'u' && member.entity_id === session.user?.id;
    const effect = isOwn ? t.members.removeSelfText : t.members.removeText;
    const isLast = isLastAdministrator(member, members.data ?? []);
    confirm({
      title: t.members.askRemove(member.entity_name, name),
      text: isLast ? `${effect} ${t.members.lastAdministrator(member.entity_name)}` : effect,
      submit: t.remove,
      async action() {
        const left = await body(api.DELETE('/projects/{project_name_or_id}/members/{mid}', { params: { path } }));
        notify(
          t.members.removed(member.entity_name),
          isOwn ? undefined : () => addMember(path.project_name_or_id, member),
        );
        tellRobotsLeft(member.entity_name, left);
      },
    });
  }
</script>

<Card title={t.members.title} lead={t.members.lead}>
  {#snippet actions()}
    {#if may('member', 'create')}<button class="primary" onclick={() => (editing = {})}>{t.members.add}</button>{/if}
  {/snippet}
  <Load from={members}>
    {#snippet children(rows)}
      <LocalTable
        label={t.members.title}
        name="members"
        search={rows.length > 10 ? t.members.search : undefined}
        sort="name"
        columns={[
          { label: t.name, sort: 'name' },
          t.members.kind,
          { label: t.members.role, sort: 'role' },
          { label: common.actions, hidden: true },
        ]}
        {rows}
        key={(member) => member.id}
        searched={(member) => member.entity_name}
        sortBy={{ name: (member) => member.entity_name, role: (member) => roleName(member.role_name) }}
      >
        {#snippet row(member)}
          <td>{member.entity_name}</td>
          <td>{member.entity_type === 'g' ? t.members.group : t.members.user}</td>
          <td>{roleName(member.role_name)}</td>
          <td class="end">
            <div class="row">
              {#if may('member', 'update')}
                <button
                  class="small"
                  aria-label={t.members.changeRoleOf(member.entity_name)}
                  onclick={() => (editing = { member })}
                >
                  {t.members.changeRole}
                </button>
              {/if}
              {#if may('member', 'delete')}
                <button
                  class="small danger"
                  aria-label={t.removeOne(member.entity_name)}
                  onclick={() => remove(member)}
                >
                  {t.remove}
                </button>
              {/if}
            </div>
          </td>
        {/snippet}
        {#snippet empty()}
          <Empty text={t.members.none}>
            <Command text={shell`portolan member add NAME --project ${name} --role developer`} />
          </Empty>
        {/snippet}
      </LocalTable>
    {/snippet}
  </Load>
</Card>
<ProjectGrants project={name} {may} />
{#if editing}<MemberDialog
    project={name}
    member={editing.member}
    members={members.data}
    onclose={() => (editing = undefined)}
  />{/if}
