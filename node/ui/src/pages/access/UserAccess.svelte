<!-- Whether, where and as what a user signs in. -->
<script lang="ts">
  import { api } from '@/api/client';
  import { attempt, confirm, notify } from '@/frame/feedback.svelte';
  import { session } from '@/frame/session.svelte';
  import { Card, Time } from '@/parts';
  import access from '@text/access';
  import common from '@text/frame';
  import LinkDialog from './LinkDialog.svelte';
  import LoginAtDialog from './LoginAtDialog.svelte';
  import PasswordButton from './PasswordButton.svelte';
  import { about, administers, isBuiltIn, rightsOf, signsInAt, type User } from './users';
  import UserSource from './UserSource.svelte';
  import UserState from './UserState.svelte';

  let { user }: { user: User } = $props();

  const t = access.users;
  /** Nobody shuts themselves out here. */
  const isFixed = $derived(isBuiltIn(user) || user.user_id === session.user?.id);
  let isChoosing = $state(false);
  let isLinking = $state(false);

  function toggleDisabled() {
    const [name, options] = [user.username, about(user)];
    const set = (disabled: boolean) => api.PUT('/mesh/users/{user_id}/disabled', { ...options, body: { disabled } });
    if (user.disabled) return attempt(() => set(false), t.wasEnabled(name));
    confirm({
      title: t.askDisable(name),
      text: t.disableText,
      submit: t.disable,
      action: () => set(true).then(() => notify(t.wasDisabled(name), () => set(false))),
    });
  }

  function toggleAdministrator() {
    const [name, options, promotes] = [user.username, about(user), !user.sysadmin_flag];
    confirm({
      title: promotes ? t.askPromote(name) : t.askDemote(name),
      text: promotes ? t.promoteText : t.demoteText,
      submit: promotes ? t.promote : t.demote,
      async action() {
        await api.PUT('/users/{user_id}/sysadmin', { ...options, body: { sysadmin_flag: promotes } });
        notify(promotes ? t.promoted(name) : t.demoted(name));
      },
    });
  }

  function toggleViewer() {
    const options = about(user);
    const set = (fleet_viewer: boolean) =>
      api.PUT('/mesh/users/{user_id}/fleet_viewer', { ...options, body: { fleet_viewer } });
    if (user.fleet_viewer) return attempt(() => set(false), access.saved);
    confirm({
      title: access.viewer.ask(user.username),
      text: access.viewer.hint,
      submit: access.viewer.give,
      action: () => set(true).then(() => notify(access.saved)),
    });
  }

  function togglePulls() {
    const options = about(user);
    const set = (ignore_pulls: boolean) => api.PUT('/users/{user_id}', { ...options, body: { ignore_pulls } });
    if (user.ignore_pulls) return attempt(() => set(false), access.saved);
    confirm({
      title: access.pulls.askIgnore(user.username),
      text: access.pulls.hint,
      submit: access.pulls.ignore,
      action: () => set(true).then(() => notify(access.saved)),
    });
  }
</script>

<Card title={t.access}>
  <dl class="facts">
    <dt>{access.state}</dt>
    <dd class="row spread">
      <UserState {user} />
      {#if !isFixed}<button class="small" onclick={toggleDisabled}>{user.disabled ? t.enable : t.disable}</button>{/if}
    </dd>
    <dt>{t.kind}</dt>
    <dd class="row spread">
      {rightsOf(user)}
      {#if !isFixed && !user.admin_role_in_auth}
        <button class="small" onclick={toggleAdministrator}>{user.sysadmin_flag ? t.demote : t.promote}</button>
      {/if}
    </dd>
    {#if user.fleet_viewer || !administers(user)}
      <dt>{access.viewer.title}</dt>
      <dd class="row spread">
        {user.fleet_viewer ? access.viewer.yes : access.viewer.no}
        <button class="small" onclick={toggleViewer}>
          {user.fleet_viewer ? access.viewer.take : access.viewer.give}
        </button>
      </dd>
    {/if}
    <dt>{t.loginAt}</dt>
    <dd class="row spread">
      {signsInAt(user)}
      <button class="small" onclick={() => (isChoosing = true)}>{t.chooseSites}</button>
    </dd>
    <dt>{access.pulls.title}</dt>
    <dd class="row spread">
      {user.ignore_pulls ? access.pulls.notCounted : access.pulls.counted}
      <button class="small" onclick={togglePulls}>
        {user.ignore_pulls ? access.pulls.count : access.pulls.ignore}
      </button>
    </dd>
    <dt>{access.source}</dt>
    <dd class="row spread">
      {user.identity?.source ?? access.local}
      {#if !isFixed}<button class="small" onclick={() => (isLinking = true)}>{access.identity.move}</button>{/if}
    </dd>
    {#if user.identity}
      <UserSource identity={user.identity} />
    {:else}
      <dt>{common.password}</dt>
      <dd class="row spread"><span aria-hidden="true">••••••••</span><PasswordButton {user} /></dd>
    {/if}
    <dt>{access.created}</dt>
    <dd class="row"><Time at={user.creation_time} /></dd>
  </dl>
</Card>
{#if isChoosing}<LoginAtDialog {user} onclose={() => (isChoosing = false)} />{/if}
{#if isLinking}<LinkDialog {user} onclose={() => (isLinking = false)} />{/if}

<style>
  dl {
    align-items: baseline;
  }
  dl :global(dd) {
    min-height: 1.75rem;
  }
</style>
