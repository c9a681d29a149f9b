<!-- The access keys of a person. People create only their own; administrators also see and delete those of others. -->
<script lang="ts">
  import { api, body, type Api } from '@/api/client';
  import { confirm, notify } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { session } from '@/frame/session.svelte';
  import { Card, Empty, Load, LocalTable, Status, Time } from '@/parts';
  import access from '@text/access';
  import common from '@text/frame';
  import t from '@text/keys';
  import { entry } from '../images/json';
  import AccessKeyDialog from './AccessKeyDialog.svelte';
  import NewSecret from './NewSecret.svelte';
  import { about, type User } from './users';

  let { user }: { user: User } = $props();

  const isOwn = $derived(user.user_id === session.user?.id);
  const user_id = $derived(String(user.user_id));
  const keys = resource(() => body(api.GET('/mesh/users/{user_id}/keys', { params: { path: { user_id } } })), {
    topics: ['access'],
  });
  let isCreating = $state(false);
  let created = $state.raw<Api['AccessKeyCreated']>();

  async function create(wanted: Api['AccessKeyReq']) {
    created = await body(api.POST('/mesh/users/{user_id}/keys', { ...about(user), body: wanted }));
  }

  function remove({ id, name }: Api['AccessKeyInfo']) {
    const params = { path: { user_id, key_id: String(id) } };
    confirm({
      title: access.askDelete(name),
      text: t.deleteText,
      submit: common.delete,
      action: () =>
        api.DELETE('/mesh/users/{user_id}/keys/{key_id}', { params }).then(() => notify(access.wasDeleted(name))),
    });
  }
</script>

<Card title={t.title} lead={isOwn ? t.lead : t.leadOfOthers}>
  {#snippet actions()}
    {#if isOwn}<button class="primary" onclick={() => (isCreating = true)}>{t.create}</button>{/if}
  {/snippet}
  <Load from={keys}>
    {#snippet children(rows)}
      <LocalTable
        label={t.title}
        name="keys"
        columns={[
          access.name,
          t.access,
          t.projects,
          t.expires,
          access.created,
          { label: common.actions, end: true, hidden: true },
        ]}
        {rows}
        key={({ id }) => id}
      >
        {#snippet row(key)}
          <td>{key.name}</td>
          <td>{key.access === 'session' ? t.session : (entry(t.levels, key.access) ?? key.access)}</td>
          <td>{key.projects.join(', ') || t.allProjects}</td>
          <td>
            {#if key.expired}<Status tone="warning">{t.expired}</Status>{:else}<Time at={key.expires_at} />{/if}
          </td>
          <td><Time at={key.creation_time} /></td>
          <td class="end">
            <button class="small danger" aria-label={access.deleteOne(key.name)} onclick={() => remove(key)}>
              {common.delete}
            </button>
          </td>
        {/snippet}
        {#snippet empty()}<Empty text={t.none} />{/snippet}
      </LocalTable>
    {/snippet}
  </Load>
</Card>

{#if isCreating}
  <AccessKeyDialog {create} onclose={() => (isCreating = false)} />
{:else if created}
  <NewSecret name={created.username} secret={created.secret} key={created.name} onclose={() => (created = undefined)} />
{/if}
