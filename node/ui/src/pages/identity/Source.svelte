<!-- One directory or provider: its settings, its state at a site, and its test. -->
<script lang="ts">
  import { ApiError } from '@/api/client';
  import { attempt, confirm, notify, warn } from '@/frame/feedback.svelte';
  import { count } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { address, go, link, setQuery } from '@/frame/router.svelte';
  import { Card, Load, Page, SitePicker, Time } from '@/parts';
  import common from '@text/frame';
  import t from '@text/identity';
  import menu from '@text/menu';
  import SourceDialog from './SourceDialog.svelte';
  import { changeSource, deleteSource, listSources, loadSource, refreshDirectory, type Source } from './sources';
  import SourceState from './SourceState.svelte';
  import SourceTest from './SourceTest.svelte';

  let { kind: named, id }: { kind: string; id: string } = $props();

  const kind = $derived(named === 'ldap' ? 'ldap' : 'oidc');
  const site = $derived(address.value('site'));
  const found = resource(
    async () => {
      const [settings, all] = await Promise.all([loadSource(kind, id, site), listSources(site)]);
      const summary = all.find((one) => one.kind === named && one.id === settings.id);
      if (!summary) throw new ApiError(404, common.notFoundText);
      return { settings, summary };
    },
    { topics: ['access'], every: 15_000 },
  );
  let isEditing = $state(false);

  function toggle({ id, name, disabled }: Source) {
    if (disabled) return attempt(() => changeSource(kind, id, { disabled: false }));
    confirm({
      title: t.askDisable(name),
      text: t.disableText,
      submit: t.disable,
      action: () => changeSource(kind, id, { disabled: true }),
    });
  }

  const remove = ({ id, name }: Source) =>
    confirm({
      title: t.askDelete(name),
      text: t.deleteText,
      submit: common.delete,
      typed: found.data?.summary.people ? name : undefined,
      async action() {
        await deleteSource(kind, id);
        go(link('/identity'), { replace: true });
        notify(t.deleted(name));
      },
    });

  const refresh = ({ id }: Source) =>
    attempt(async () => {
      const result = await refreshDirectory(id, site);
      (result.failed ? warn : notify)(t.ldap.refreshed(result));
    });
</script>

<Page
  title={found.data?.summary.source ?? t[kind].kind}
  lead={found.data?.settings.description}
  trail={[{ label: menu.identity, href: link('/identity', { site }) }]}
>
  {#snippet actions()}
    <SitePicker />
    {#if found.data}
      {const { settings } = $derived(found.data)}
      <button onclick={() => (isEditing = true)}>{common.edit}</button>
      <button onclick={() => toggle(settings)}>{settings.disabled ? t.enable : t.disable}</button>
      <button class="danger" onclick={() => remove(settings)}>{common.delete}</button>
    {/if}
  {/snippet}
  <Load from={found}>
    {#snippet children({ settings, summary })}
      <Card title={t[kind].kind}>
        {#snippet actions()}
          {#if kind === 'ldap' && !settings.disabled}<button onclick={() => refresh(settings)}>
              {t.ldap.refresh}
            </button>{/if}
        {/snippet}
        <dl class="facts">
          <dt>{t.state}</dt>
          <dd><SourceState source={summary} /></dd>
          {#if 'servers' in settings}
            <dt>{t.ldap.fields.servers[0]}</dt>
            <dd>{settings.servers.join(', ')}</dd>
            <dt>{t.ldap.fields.base_dn[0]}</dt>
            <dd>{settings.base_dn}</dd>
            <dt>{t.ldap.lastRefresh}</dt>
            <dd><Time at={summary.refresh_time} /></dd>
          {:else}
            <dt>{t.oidc.fields.issuer[0]}</dt>
            <dd>{settings.issuer}</dd>
            <dt>{t.oidc.fields.client_id[0]}</dt>
            <dd>{settings.client_id}</dd>
          {/if}
          <dt>{t[kind].fields.admin_groups[0]}</dt>
          <dd>
            {#each settings.admin_groups as group (group)}<div>{group}</div>{:else}{common.none}{/each}
          </dd>
          <dt>{t.accounts}</dt>
          <dd>{count(summary.people)}</dd>
          <dt>{t.mappedGroups}</dt>
          <dd><a href={link('/users', { tab: 'groups' })}>{t.groupCount(summary.groups)}</a></dd>
        </dl>
      </Card>
      <SourceTest source={summary.source} {kind} />
      {#if isEditing}
        <SourceDialog
          {kind}
          given={settings}
          onsaved={() => setQuery({ test: 1 })}
          onclose={() => (isEditing = false)}
        />
      {/if}
    {/snippet}
  </Load>
</Page>
