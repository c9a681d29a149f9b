<!-- The account of whoever is signed in. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { host, plainHttp, shell } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { Card, Command, Load, Page } from '@/parts';
  import t from '@text/access';
  import common from '@text/frame';
  import PasswordButton from './PasswordButton.svelte';
  import ProfileCard from './ProfileCard.svelte';
  import { signsInAt } from './users';

  const own = resource(() => body(api.GET('/users/current')), { topics: ['access'] });
</script>

<Page title={common.account}>
  <Load from={own}>
    {#snippet children(user)}
      {const name = $derived(user.username)}
      <div class="columns">
        <ProfileCard {user} />
        <Card title={t.account.signIn}>
          {#snippet actions()}<PasswordButton {user} />{/snippet}
          <dl class="facts">
            <dt>{common.userName}</dt>
            <dd>{name}</dd>
            <dt>{t.users.kind}</dt>
            <dd>{user.sysadmin_flag ? t.users.everything : t.users.asMember}</dd>
            <dt>{t.users.loginAt}</dt>
            <dd>{signsInAt(user)}</dd>
          </dl>
        </Card>
      </div>
      <Card title={t.account.tools} lead={t.account.toolsLead}>
        <Command label={t.account.docker} text={shell`docker login ${host} --username ${name}`} />
        <Command label={t.account.helm} text={shell`helm registry login ${host} --username ${name}` + plainHttp} />
        <Command
          label={t.account.portolan}
          text={shell`portolan login ${host} --user ${name}` + (plainHttp ? ' --allow-plain' : '')}
        />
      </Card>
    {/snippet}
  </Load>
</Page>
