<!-- The list of users, and the form for a new one. -->
<script lang="ts">
  import { api, containing, paged } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { link } from '@/frame/router.svelte';
  import { Badge, Empty, Field, FormDialog, PagedTable, Time, type PageQuery } from '@/parts';
  import t from '@text/access';
  import common from '@text/frame';
  import { administers, signsInAt } from './users';
  import UserState from './UserState.svelte';

  let draft = $state<Record<'username' | 'realname' | 'email' | 'password', string>>();

  async function create() {
    const username = draft?.username.trim() ?? '';
    await api.POST('/users', { body: { ...draft, username } });
    notify(t.wasCreated(username));
  }
</script>

<PagedTable
  label={t.users.tab}
  search={t.users.search}
  sort="username"
  columns={[
    { label: common.userName, sort: 'username' },
    { label: t.users.email, sort: 'email' },
    t.source,
    t.state,
    t.users.loginAt,
    { label: t.created, sort: 'creation_time' },
  ]}
  load={(query: PageQuery, search: string) =>
    paged(api.GET('/users', { params: { query: { ...query, q: containing('username', search) } } }))}
  fresh={{ topics: ['access'] }}
  key={(user) => user.username}
>
  {#snippet tools()}
    <button class="primary" onclick={() => (draft = { username: '', realname: '', email: '', password: '' })}>
      {t.users.create}
    </button>
  {/snippet}
  {#snippet row(user)}
    <td>
      <div class="row">
        <a href={link(`/users/${user.user_id}`)}>{user.username}</a>
        {#if administers(user)}<Badge tone="info">{t.users.administrator}</Badge>{/if}
        {#if user.fleet_viewer}<Badge>{t.viewer.title}</Badge>{/if}
      </div>
      {#if user.realname}<div class="muted small">{user.realname}</div>{/if}
    </td>
    <td>{user.email || common.none}</td>
    <td class={{ muted: !user.identity }}>{user.identity?.source ?? t.local}</td>
    <td><UserState {user} /></td>
    <td class={{ muted: !user.login_at.length }}>{signsInAt(user)}</td>
    <td><Time at={user.creation_time} /></td>
  {/snippet}
  {#snippet empty()}<Empty text={t.users.none} />{/snippet}
</PagedTable>
{#if draft}
  <FormDialog title={t.users.create} submit={common.create} action={create} onclose={() => (draft = undefined)}>
    <Field label={common.userName} field="username name" bind:value={draft.username} required />
    <Field label={t.users.fullName} field="realname" bind:value={draft.realname} required />
    <Field label={t.users.email} field="email" bind:value={draft.email} type="email" required />
    <Field
      label={common.password}
      hint={t.password.rules}
      field="password"
      bind:value={draft.password}
      type="password"
      autocomplete="new-password"
      required
    />
  </FormDialog>
{/if}
