<!-- The account of whoever is signed in. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { host, plainHttp, shell } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { Card, Command, Load, Page } from '@/parts';
  import t from '@text/access';
  import common from '@text/frame';
  import ClientSetup from '../home/ClientSetup.svelte';
  import AccessKeys from './AccessKeys.svelte';
  import PasswordButton from './PasswordButton.svelte';
  import ProfileCard from './ProfileCard.svelte';
  import { rightsOf, signsInAt } from './users';
  import UserSource from './UserSource.svelte';

  const own = resource(() => body(api.GET('/users/current')), { topics: ['access'] });
</script>

<Page title={common.account}>
  <Load from={own}>
    {#snippet children(user)}
      {const name = $derived(user.username)}
      {const provider = $derived(user.identity?.source.match(/^oidc\/(.*)/)?.[1])}
      <div class="columns">
        <ProfileCard {user} />
        <Card title={t.account.signIn}>
          {#snippet actions()}{#if !user.identity}<PasswordButton {user} />{/if}{/snippet}
          <dl class="facts">
            <dt>{common.userName}</dt>
            <dd>{name}</dd>
            <dt>{t.users.kind}</dt>
            <dd>{rightsOf(user)}</dd>
            <dt>{t.users.loginAt}</dt>
            <dd>{signsInAt(user)}</dd>
            {#if user.identity}<dt>{t.source}</dt>
              <dd>{user.identity.source}</dd>
              <UserSource identity={user.identity} />{/if}
          </dl>
        </Card>
      </div>
      <AccessKeys {user} />
      <Card title={t.account.tools} lead={provider ? t.account.toolsLeadWithKey : t.account.toolsLead}>
        <ClientSetup />
        <Command label={t.account.docker} text={shell`docker login ${host} --username ${name}`} />
        <Command label={t.account.helm} text={shell`helm registry login ${host} --username ${name}` + plainHttp} />
        <Command
          label={t.account.portolan}
          text={shell`portolan login ${host} ${provider ? '--provider' : '--user'} ${provider ?? name}` +
            (plainHttp ? ' --allow-plain' : '')}
        />
      </Card>
    {/snippet}
  </Load>
</Page>
