<!-- The roles of a group in all projects, and a way to give it one more. -->
<script lang="ts">
  import { allPages, api } from '@/api/client';
  import { projectLink } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { Dialog, Empty, Form, Load, Select, Table } from '@/parts';
  import t from '@text/access';
  import type { Group } from './groups';
  import { allProjects, allRoles } from './lists';
  import { addMember } from './members';
  import { roleName } from './permissions';

  let { group, onclose }: { group: Group; onclose: () => void } = $props();

  const DEVELOPER = 2;
  const draft = $state({ project: '', role_id: DEVELOPER });

  async function rolesIn(project: string) {
    const [path, entityname] = [{ project_name_or_id: project }, group.group_name];
    const [members, grants] = await Promise.all([
      allPages((page) =>
        api.GET('/projects/{project_name_or_id}/members', { params: { path, query: { ...page, entityname } } }),
      ),
      allPages((query) => api.GET('/mesh/projects/{project_name_or_id}/grants', { params: { path, query } })),
    ]);
    return [...members.map((member) => ({ ...member, repository: '' })), ...grants]
      .filter(({ entity_type, entity_id }) => entity_type === 'g' && entity_id === group.id)
      .map(({ role_name, repository }) => ({ project, role_name, repository }));
  }

  // The API lists roles by project, so this asks every project, and does not follow changes.
  const found = resource(
    async () => {
      const [all, roles] = await Promise.all([allProjects(), allRoles()]);
      const projects = all.map(({ name }) => name);
      const held = [];
      for (let from = 0; from < projects.length; from += 20) {
        held.push(...(await Promise.all(projects.slice(from, from + 20).map(rolesIn))).flat());
      }
      return { projects, roles, held };
    },
    { immutable: true },
  );

  async function add() {
    await addMember(draft.project, { entity_type: 'g', entity_name: group.group_name, role_id: draft.role_id });
    draft.project = '';
    found.reload();
  }
</script>

<Dialog title={t.groups.rolesOf(group.group_name)} {onclose}>
  <Load from={found}>
    {#snippet children({ projects, roles, held })}
      {#if held.length}
        <Table label={t.groups.roles} columns={[t.project, t.members.role]} rows={held}>
          {#snippet row({ project, repository, role_name })}
            <td>
              <a href={projectLink(project, { tab: 'members' })}>{project}</a>
              {#if repository}<div><code class="muted">{repository}</code></div>{/if}
            </td>
            <td>{roleName(role_name)}</td>
          {/snippet}
        </Table>
      {:else}
        <Empty text={t.groups.noRoles} />
      {/if}
      {const others = $derived(
        projects.filter((name) => !held.some(({ project, repository }) => project === name && !repository)),
      )}
      {#if others.length}
        <Form submit={t.groups.giveRole} action={add}>
          <Select
            label={t.project}
            required
            options={['', ...others].map((name) => ({ value: name, label: name }))}
            bind:value={draft.project}
          />
          <Select
            label={t.members.role}
            options={roles.map(({ id, name }) => ({ value: id, label: roleName(name) }))}
            bind:value={draft.role_id}
          />
        </Form>
      {/if}
    {/snippet}
  </Load>
</Dialog>
