<!-- One user, for administrators. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { confirm, notify } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { go, link } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Badge, Load, Page } from '@/parts';
  import t from '@text/access';
  import menu from '@text/menu';
  import AccessKeys from './AccessKeys.svelte';
  import { tellRobotsLeft } from './lists';
  import ProfileCard from './ProfileCard.svelte';
  import UserAccess from './UserAccess.svelte';
  import { about, administers, isBuiltIn, type User } from './users';

  let { id }: { id: string } = $props();

  const found = resource(() => body(api.GET('/users/{user_id}', { params: { path: { user_id: id } } })), {
    topics: ['access'],
  });

  function remove(user: User) {
    confirm({
      title: t.askDelete(user.username),
      text: t.users.deleteText,
      submit: t.users.delete,
      typed: user.username,
      async action() {
        const left = await body(api.DELETE('/users/{user_id}', about(user)));
        go(link('/users'), { replace: true });
        notify(t.wasDeleted(user.username));
        tellRobotsLeft(user.username, left);
      },
    });
  }
</script>

<Page title={found.data?.username ?? t.members.user} trail={[{ label: menu.users, href: link('/users') }]}>
  {#snippet badges()}
    {#if found.data && administers(found.data)}<Badge tone="info">{t.users.administrator}</Badge>{/if}
  {/snippet}
  {#snippet actions()}
    {#if found.data}
      {const user = $derived(found.data)}
      <a class="button" href={link('/audit', { account: user.username })}>{menu.audit}</a>
      <a class="button" href={link('/why', { account: user.username })}>{menu.why}</a>
      {#if !isBuiltIn(user) && user.user_id !== session.user?.id}
        <button class="danger" onclick={() => remove(user)}>{t.users.delete}</button>
      {/if}
    {/if}
  {/snippet}
  <Load from={found}>
    {#snippet children(user)}
      <div class="columns"><ProfileCard {user} /><UserAccess {user} /></div>
      <AccessKeys {user} />
    {/snippet}
  </Load>
</Page>
