<!-- Built-in and own roles. The one whose permissions are shown stands in the address. -->
<script lang="ts">
  import { api, type Api } from '@/api/client';
  import { confirm, notify } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { address, changedLink, setQuery } from '@/frame/router.svelte';
  import { Badge, Card, Dialog, Empty, Load, LocalTable, Page } from '@/parts';
  import t from '@text/access';
  import common from '@text/frame';
  import menu from '@text/menu';
  import { allRoles } from './lists';
  import { byResource, roleName, roleText, wordOf } from './permissions';
  import RoleDialog from './RoleDialog.svelte';

  const roles = resource(allRoles, { topics: ['access'] });
  const shown = $derived(roles.data?.find(({ name }) => name === address.value('role')));
  let editing = $state.raw<{ role?: Api['Role'] }>();

  function remove({ id, name }: Api['Role']) {
    const path = { role_id: String(id) };
    confirm({
      title: t.askDelete(name),
      text: t.roles.deleteText,
      submit: common.delete,
      action: () => api.DELETE('/mesh/roles/{role_id}', { params: { path } }).then(() => notify(t.wasDeleted(name))),
    });
  }
</script>

<Page title={menu.roles} lead={t.roles.lead}>
  {#snippet actions()}
    <button class="primary" disabled={!roles.data} onclick={() => (editing = {})}>{t.roles.create}</button>
  {/snippet}
  <Card>
    <Load from={roles}>
      {#snippet children(rows)}
        <LocalTable
          label={menu.roles}
          search={rows.length > 10 ? t.roles.search : undefined}
          columns={[t.name, t.description, t.roles.permissions, { label: common.actions, hidden: true }]}
          {rows}
          key={(role) => role.name}
          searched={(role) => `${roleName(role.name)} ${roleText(role)}`}
        >
          {#snippet row(role)}
            {const name = $derived(roleName(role.name))}
            <td>{name}</td>
            <td>{roleText(role)}</td>
            <td class="nowrap">
              <a href={changedLink({ role: role.name })} aria-label={t.roles.showOf(role.permissions.length, name)}>
                {t.roles.count(role.permissions.length)}
              </a>
            </td>
            <td class="end">
              {#if role.built_in}
                <Badge>{t.roles.builtIn}</Badge>
              {:else}
                <div class="row">
                  <button class="small" aria-label={t.editOne(name)} onclick={() => (editing = { role })}>
                    {common.edit}
                  </button>
                  <button class="small danger" aria-label={t.deleteOne(name)} onclick={() => remove(role)}>
                    {common.delete}
                  </button>
                </div>
              {/if}
            </td>
          {/snippet}
          {#snippet empty()}<Empty text={t.roles.none} />{/snippet}
        </LocalTable>
      {/snippet}
    </Load>
  </Card>
</Page>
{#if shown}
  <Dialog title={roleName(shown.name)} onclose={() => setQuery({ role: '' })}>
    <p class="muted">{roleText(shown)}</p>
    <dl class="facts small">
      {#each byResource(shown.permissions.map(wordOf)) as [what, actions] (what)}
        <dt>{what}</dt>
        <dd>{actions.join(', ')}</dd>
      {/each}
    </dl>
  </Dialog>
{/if}
{#if editing}<RoleDialog role={editing.role} roles={roles.data ?? []} onclose={() => (editing = undefined)} />{/if}
