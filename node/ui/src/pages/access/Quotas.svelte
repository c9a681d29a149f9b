<!-- What each project stores, against its limit. -->
<script lang="ts">
  import { api, body, paged, type Api } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { bytes, percent } from '@/frame/format';
  import { projectLink } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { link } from '@/frame/router.svelte';
  import { Card, Command, Empty, FormDialog, Meter, Notice, Page, PagedTable, Status, type PageQuery } from '@/parts';
  import access from '@text/access';
  import common from '@text/frame';
  import menu from '@text/menu';
  import QuotaField from './QuotaField.svelte';

  const t = access.quotas;
  const settings = resource(() => body(api.GET('/configurations')), { topics: ['access'] });

  const read = ({ id, ref, hard, used }: Api['Quota']) => ({
    id,
    name: String(ref.name),
    limit: hard.storage,
    used: used.storage,
  });
  let draft = $state<ReturnType<typeof read>>();

  async function save() {
    if (!draft) return;
    await api.PUT('/quotas/{id}', {
      params: { path: { id: String(draft.id) } },
      body: { hard: { storage: draft.limit } },
    });
    notify(access.saved);
  }
</script>

<Page title={menu.quotas} lead={t.lead}>
  {#if settings.data?.quota_per_project_enable.value === false}
    <Notice tone="warning">
      {t.off}
      {#snippet action()}<a class="button small" href={link('/settings')}>{menu.settings}</a>{/snippet}
    </Notice>
  {/if}
  <Card>
    <PagedTable
      label={menu.quotas}
      sort="-used.storage"
      columns={[
        access.project,
        { label: t.used, sort: 'used.storage' },
        { label: t.limit, sort: 'hard.storage' },
        access.state,
        { label: common.actions, hidden: true },
      ]}
      load={(query: PageQuery) => paged(api.GET('/quotas', { params: { query } }))}
      fresh={{ topics: ['access', 'images'] }}
      key={(quota) => quota.ref.name}
    >
      {#snippet row(quota)}
        {const { name, limit, used } = $derived(read(quota))}
        <td><a href={projectLink(name)}>{name}</a></td>
        <td>
          {#if limit > 0}<Meter value={used} max={limit} text={t.usage(bytes(used), percent(used / limit))} />
          {:else}{bytes(used)}{/if}
        </td>
        <td class={{ muted: limit < 0 }}>{limit < 0 ? t.noLimit : bytes(limit)}</td>
        <td>
          {#if limit < 0 || used < limit * 0.85}<Status tone="good">{t.hasRoom}</Status>
          {:else if used < limit}<Status tone="warning">{t.nearlyFull}</Status>
          {:else}<Status tone="error">{t.full}</Status>{/if}
        </td>
        <td class="end">
          <button class="small" aria-label={t.setFor(name)} onclick={() => (draft = read(quota))}>{t.set}</button>
        </td>
      {/snippet}
      {#snippet empty()}
        <Empty text={t.none}><Command text="portolan project create NAME --quota 10GiB" /></Empty>
      {/snippet}
    </PagedTable>
  </Card>
</Page>
{#if draft}
  <FormDialog title={t.setFor(draft.name)} submit={common.save} action={save} onclose={() => (draft = undefined)}>
    <p>{t.usesNow(bytes(draft.used))}</p>
    <QuotaField bind:limit={draft.limit} />
  </FormDialog>
{/if}
