<!-- Machines that wait for approval, and tokens that can still be used. Each authority keeps its own. -->
<script lang="ts">
  import { api, at, body, type Api } from '@/api/client';
  import { attempt, confirm, notify } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { address, setQuery } from '@/frame/router.svelte';
  import { Card, Empty, Field, FormDialog, Load, LocalTable, Select, Time } from '@/parts';
  import common from '@text/frame';
  import t from '@text/mesh';
  import InviteDialog from './InviteDialog.svelte';
  import { labelWords } from './labels';
  import { parseLabels } from './labels';
  import type { JudgedSite } from './sites';

  let { authorities }: { authorities: JudgedSite[] } = $props();

  const site = $derived(address.value('site') || (authorities.find(({ here }) => here) ?? authorities[0])?.site);
  const pending = resource(async () => (site ? body(api.GET('/mesh/pending', at(site))) : undefined), {
    topics: ['mesh'],
    every: 5_000,
  });
  const actions = { label: common.actions, hidden: true, end: true };

  let approval = $state<{ machine: string; site: string; labels: string }>();
  let isEnrolling = $state(false);

  async function approve({ machine, site: name, labels }: NonNullable<typeof approval>) {
    const request = { machine, site: name.trim(), labels: parseLabels(labels) };
    notify(t.approved((await body(api.POST('/mesh/approvals', { body: request, ...at(site) }))).site));
  }

  const deny = (request: Api['DenyReq']) => api.POST('/mesh/denials', { body: request, ...at(site) });
  const withdraw = (invitation: string) =>
    confirm({
      title: t.withdrawTitle(invitation),
      text: t.withdrawText,
      submit: t.withdraw,
      action: () => deny({ invitation }),
    });
</script>

{#if authorities.length > 1}
  <div class="row">
    <Select
      label={t.authority}
      options={authorities.map(({ site }) => ({ value: site, label: site }))}
      bind:value={() => site, (site) => setQuery({ site })}
    />
  </div>
{/if}
<Load from={pending}>
  {#snippet children(all)}
    <Card title={t.waiting}>
      <LocalTable
        label={t.waiting}
        name="waiting"
        columns={[t.fingerprint, t.key, t.from, t.asked, actions]}
        rows={all?.machines ?? []}
      >
        {#snippet row({ fingerprint: machine, key, from, since })}
          <td><code>{machine}</code></td>
          <td>{key}</td>
          <td>{from ?? common.none}</td>
          <td><Time at={since} /></td>
          <td class="end">
            <div class="row">
              <button class="small" onclick={() => (approval = { machine, site: '', labels: '' })}>{t.approve}</button>
              <button class="small danger" onclick={() => attempt(() => deny({ machine }), t.rejected)}>
                {t.reject}
              </button>
            </div>
          </td>
        {/snippet}
        {#snippet empty()}<Empty text={t.noneWaiting} />{/snippet}
      </LocalTable>
    </Card>
    {const tokens = $derived([
      ...(all?.invitations ?? []).map((token) => ({ ...token, kind: t.tokenKinds.invitation })),
      ...(all?.keys ?? []).map((token) => ({ ...token, kind: t.tokenKinds.key })),
    ])}
    {const columns = [t.name, t.kind, t.labels, t.projects, t.expires, actions]}
    <Card title={t.tokens}>
      {#snippet actions()}<button onclick={() => (isEnrolling = true)}>{t.enrol}</button>{/snippet}
      <LocalTable label={t.tokens} name="tokens" {columns} rows={tokens}>
        {#snippet row({ name, kind, labels, projects, expires })}
          <td>{name}</td>
          <td>{kind}</td>
          <td>{labelWords(labels ?? {}).join(' ') || common.none}</td>
          <td>{projects ? projects.join(', ') || t.allProjects : common.unknown}</td>
          <td><Time at={expires} /></td>
          <td class="end"><button class="small danger" onclick={() => withdraw(name)}>{t.withdraw}</button></td>
        {/snippet}
        {#snippet empty()}<Empty text={t.noTokens} />{/snippet}
      </LocalTable>
    </Card>
  {/snippet}
</Load>

{#if approval}
  <FormDialog
    title={t.approveTitle}
    submit={t.approve}
    action={() => approve(approval!)}
    onclose={() => (approval = undefined)}
  >
    <p>{t.approveText} <code>{approval.machine}</code></p>
    <Field label={t.siteName} hint={t.siteNameHint} bind:value={approval.site} required />
    <Field label={t.labels} hint={t.labelsHint} bind:value={approval.labels} />
  </FormDialog>
{/if}
{#if isEnrolling}<InviteDialog isKey {site} onclose={() => (isEnrolling = false)} />{/if}
