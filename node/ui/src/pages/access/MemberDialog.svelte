<!-- Gives a user or group a role: in a project, in some of its repositories, or in place of the role that it has. -->
<script lang="ts">
  import { api, type Api } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { pathIn } from '@/frame/imageName';
  import { resource } from '@/frame/resource.svelte';
  import { session } from '@/frame/session.svelte';
  import { Field, FormDialog, Load, Notice, Select } from '@/parts';
  import t from '@text/access';
  import common from '@text/frame';
  import { allRoles } from './lists';
  import { addGrant, addMember, isLastAdministrator, PROJECT_ADMIN } from './members';
  import NameField from './NameField.svelte';
  import { roleName, roleText } from './permissions';

  interface Props {
    project: string;
    member?: Api['ProjectMemberEntity'];
    /** All members of the project, when one is changed. */
    members?: Api['ProjectMemberEntity'][];
    isGrant?: boolean;
    onclose: () => void;
  }
  let { project, member, members = [], isGrant = false, onclose }: Props = $props();

  const DEVELOPER = 2;
  const roles = resource(allRoles, { topics: ['access'] });
  // svelte-ignore state_referenced_locally (the form starts from it)
  let draft = $state({ entity_type: 'u', entity_name: '', repository: '', role_id: member?.role_id ?? DEVELOPER });
  const isGroup = $derived(draft.entity_type === 'g');
  const role = $derived(roles.data?.find(({ id }) => id === draft.role_id));
  const adding = $derived(isGrant ? t.grants.add : t.members.add);

  async function save() {
    if (member) {
      const path = { project_name_or_id: project, mid: String(member.id) };
      await api.PUT('/projects/{project_name_or_id}/members/{mid}', {
        params: { path },
        body: { role_id: draft.role_id },
      });
      return notify(t.saved);
    }
    const wanted = {
      ...draft,
      entity_name: draft.entity_name.trim(),
      repository: await pathIn(project, draft.repository),
    };
    await (isGrant ? addGrant : addMember)(project, wanted);
    notify(t.members.added(wanted.entity_name));
  }
</script>

<FormDialog
  title={member ? t.members.changeRoleOf(member.entity_name) : adding}
  submit={member ? common.save : adding}
  action={save}
  {onclose}
>
  {#if !member}
    <Select
      label={t.members.kind}
      bind:value={draft.entity_type}
      options={[
        { value: 'u', label: t.members.user },
        { value: 'g', label: t.members.group },
      ]}
    />
    <NameField
      label={isGroup ? t.members.groupName : common.userName}
      bind:value={draft.entity_name}
      {isGroup}
      required
    />
  {/if}
  {#if isGrant}<Field
      label={t.grants.repositories}
      hint={t.grants.hint}
      field="repository repositories"
      bind:value={draft.repository}
      required
    />{/if}
  <Load from={roles}>
    {#snippet children(all)}
      <Select
        label={t.members.role}
        hint={role && roleText(role)}
        bind:value={draft.role_id}
        options={all.map(({ id, name }) => ({ value: id, label: roleName(name) }))}
      />
    {/snippet}
  </Load>
  {#if member && draft.role_id !== member.role_id && draft.role_id !== PROJECT_ADMIN}
    {#if isLastAdministrator(member, members)}
      <Notice tone="warning">{t.members.lastAdministrator(member.entity_name)}</Notice>
    {/if}
    {#if !session.isAdmin && member.entity_type === 'u' && member.entity_id === session.user?.id}
      <Notice tone="warning">{t.members.ownRole}</Notice>
    {/if}
  {/if}
</FormDialog>
