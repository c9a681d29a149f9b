<!-- The webhooks of a project, and the log of one of them. -->
<script lang="ts">
  import { allPages, api, body, type Api } from '@/api/client';
  import { confirm } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import type { May } from '@/frame/rights.svelte';
  import { address, setQuery } from '@/frame/router.svelte';
  import { Card, Empty, Load, Notice, Prose, Status, Table } from '@/parts';
  import type { Tone } from '@/parts/types';
  import common from '@text/frame';
  import t from '@text/webhooks';
  import WebhookForm from './WebhookForm.svelte';
  import WebhookLog from './WebhookLog.svelte';

  type Webhook = Api['WebhookPolicy'];
  let { project, may }: { project: Api['Project']; may: May } = $props();

  const path = $derived({ project_name_or_id: project.name });
  const pathOf = ({ id }: Webhook) => ({ params: { path: { ...path, webhook_policy_id: String(id) } } });
  const webhooks = resource(
    () => allPages((query) => api.GET('/projects/{project_name_or_id}/webhook/policies', { params: { path, query } })),
    { topics: ['access'], every: 3_000 },
  );
  const logged = $derived(webhooks.data?.find(({ id }) => String(id) === address.value('log')));
  // The path of a chat's webhook is its secret.
  const originOf = (url: string) => (URL.canParse(url) ? new URL(url).origin : '');
  const tones: Record<string, Tone> = { ok: 'good', failing: 'error', elsewhere: 'info' };

  let editing = $state<{ of?: Webhook }>();
  let testing = $state(false);
  let tested = $state<{ name: string; delivered: boolean; message: string }>();

  async function test(webhook: Webhook) {
    [testing, tested] = [true, undefined];
    const result = await body(
      api.POST('/projects/{project_name_or_id}/webhook/policies/{webhook_policy_id}/test', pathOf(webhook)),
    ).catch((error: Error) => ({ delivered: false, message: error.message }));
    [testing, tested] = [false, { name: webhook.name, ...result }];
  }

  const remove = (webhook: Webhook) =>
    confirm({
      title: t.remove(webhook.name),
      text: t.removeText,
      submit: common.delete,
      action: () => api.DELETE('/projects/{project_name_or_id}/webhook/policies/{webhook_policy_id}', pathOf(webhook)),
    });
</script>

{#if tested}
  <div role="alert">
    <Notice tone={tested.delivered ? 'good' : 'error'}>
      <Prose text={(tested.delivered ? t.delivered : t.undelivered)(tested.name, tested.message)} />
    </Notice>
  </div>
{/if}

<Card title={t.title} lead={t.lead}>
  {#snippet actions()}
    {#if may('notification-policy', 'create')}
      <button class="primary" onclick={() => (editing = {})}>{t.create}</button>
    {/if}
  {/snippet}
  <Load from={webhooks}>
    {#snippet children(rows)}
      {#if !rows.length}<Empty text={t.none} />{:else}
        <Table
          label={t.title}
          {rows}
          columns={[t.name, t.events, t.state, { label: common.actions, end: true, hidden: true }]}
        >
          {#snippet row(webhook)}
            {const { name, delivery } = $derived(webhook)}
            <td class="wide">
              {name}
              <div class="muted">{originOf(webhook.url)}</div>
            </td>
            <td>{webhook.event_types.map((type) => t.types[type] ?? type).join(', ')}</td>
            <td class="wide">
              <Status tone={tones[delivery.state] ?? 'neutral'}>{t.states[delivery.state]}</Status>
              {#if delivery.pending}<div>{t.waiting(delivery.pending)}</div>{/if}
              <div class="muted"><Prose text={delivery.message} /></div>
            </td>
            <td class="end">
              <div class="row">
                <button
                  class="small"
                  aria-label={t.logOf(name)}
                  onclick={() => setQuery({ log: String(webhook.id), page: '' })}
                >
                  {t.log}
                </button>
                {#if may('notification-policy', 'update')}
                  <button
                    class="small"
                    aria-label={t.testOf(name)}
                    disabled={testing || !webhook.enabled}
                    onclick={() => test(webhook)}
                  >
                    {t.test}
                  </button>
                  <button class="small" aria-label={t.edit(name)} onclick={() => (editing = { of: webhook })}>
                    {common.edit}
                  </button>
                {/if}
                {#if may('notification-policy', 'delete')}
                  <button class="small" aria-label={t.remove(name)} onclick={() => remove(webhook)}>
                    {common.delete}
                  </button>
                {/if}
              </div>
            </td>
          {/snippet}
        </Table>
      {/if}
    {/snippet}
  </Load>
</Card>

{#if logged}
  {#key logged.id}<WebhookLog project={path.project_name_or_id} id={logged.id} name={logged.name} />{/key}
{/if}
{#if editing}
  <WebhookForm project={path.project_name_or_id} of={editing.of} onclose={() => (editing = undefined)} />
{/if}

<style>
  .wide {
    min-width: 10rem;
    overflow-wrap: anywhere;
  }
</style>
