<!-- The list of groups, with their sources and members. -->
<script lang="ts">
  import { api, paged } from '@/api/client';
  import { confirm, notify } from '@/frame/feedback.svelte';
  import { Badge, Command, Empty, PagedTable } from '@/parts';
  import t from '@text/access';
  import common from '@text/frame';
  import GroupDialog from './GroupDialog.svelte';
  import GroupRoles from './GroupRoles.svelte';
  import { aboutGroup, membersOf, type Group } from './groups';

  const MOST_NAMES = 8;
  let editing = $state.raw<{ group?: Group }>();
  let withRoles = $state.raw<Group>();

  async function load({ page, page_size }: { page: number; page_size: number }, search: string) {
    const query = { page, page_size, group_name: search || undefined };
    const { items, total } = await paged(api.GET('/usergroups', { params: { query } }));
    return {
      total,
      items: await Promise.all(items.map(async (group) => ({ ...group, ...(await membersOf(group.id)) }))),
    };
  }

  function remove({ id, group_name }: Group) {
    confirm({
      title: t.askDelete(group_name),
      text: t.groups.deleteText,
      submit: common.delete,
      action: () => api.DELETE('/usergroups/{group_id}', aboutGroup(id)).then(() => notify(t.wasDeleted(group_name))),
    });
  }
</script>

<PagedTable
  label={t.groups.tab}
  search={t.groups.search}
  columns={[t.name, t.source, t.groups.members, { label: common.actions, hidden: true }]}
  {load}
  fresh={{ topics: ['access'] }}
  key={(group) => group.group_name}
>
  {#snippet tools()}<button class="primary" onclick={() => (editing = {})}>{t.groups.create}</button>{/snippet}
  {#snippet row(group)}
    {const name = $derived(group.group_name)}
    {const usernames = $derived([...new Set([...(group.from_source ?? []), ...group.usernames])])}
    <td>
      {name}
      {#if group.fleet_viewer}<Badge>{t.viewer.title}</Badge>{/if}
    </td>
    <td class={{ muted: !group.source }}>
      {group.source ?? t.local}
      {#if group.source_group}<div class="muted small long">{group.source_group}</div>{/if}
    </td>
    <td class={{ muted: !usernames.length }}>
      {t.groups.some(usernames.slice(0, MOST_NAMES), usernames.slice(MOST_NAMES).length) || t.groups.nobody}
    </td>
    <td class="end">
      <div class="row">
        <button class="small" aria-label={t.groups.rolesOf(name)} onclick={() => (withRoles = group)}>
          {t.groups.roles}
        </button>
        <button class="small" aria-label={t.editOne(name)} onclick={() => (editing = { group })}>{common.edit}</button>
        <button class="small danger" aria-label={t.deleteOne(name)} onclick={() => remove(group)}>
          {common.delete}
        </button>
      </div>
    </td>
  {/snippet}
  {#snippet empty()}<Empty text={t.groups.none}><Command text="portolan group create NAME" /></Empty>{/snippet}
</PagedTable>
{#if editing}<GroupDialog group={editing.group} onclose={() => (editing = undefined)} />{/if}
{#if withRoles}<GroupRoles group={withRoles} onclose={() => (withRoles = undefined)} />{/if}

<style>
  .long {
    overflow-wrap: anywhere;
  }
</style>
