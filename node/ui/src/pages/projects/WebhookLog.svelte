<!-- The deliveries of one webhook at this site. -->
<script lang="ts">
  import { api, body, paged, type Api } from '@/api/client';
  import { resource } from '@/frame/resource.svelte';
  import { Card, Code, Dialog, Empty, Load, PagedTable, Status, Time } from '@/parts';
  import type { PageQuery, Tone } from '@/parts/types';
  import common from '@text/frame';
  import t from '@text/webhooks';
  import { shortened } from '../security/security';

  let { project, id, name }: { project: string; id: number; name: string } = $props();

  const path = $derived({ project_name_or_id: project, webhook_policy_id: String(id) });
  const tones: Record<string, Tone> = { Success: 'good', Running: 'warning', Error: 'error' };
  let opened = $state<Api['WebhookExecution']>();

  const attempts = resource(
    async () => {
      if (!opened) return '';
      const params = { path: { ...path, execution_id: String(opened.id), task_id: String(opened.id) } };
      return body(
        api.GET(
          '/projects/{project_name_or_id}/webhook/policies/{webhook_policy_id}/executions/{execution_id}/tasks/{task_id}/log',
          { params, parseAs: 'text' },
        ),
      );
    },
    { every: 3_000 },
  );
</script>

<Card title={t.logOf(name)}>
  <PagedTable
    label={t.logOf(name)}
    columns={[
      t.event,
      t.state,
      { label: t.attempts, end: true },
      t.queued,
      { label: common.actions, end: true, hidden: true },
    ]}
    load={(query: PageQuery) =>
      paged(
        api.GET('/projects/{project_name_or_id}/webhook/policies/{webhook_policy_id}/executions', {
          params: { path, query },
        }),
      )}
    fresh={{ every: 3_000 }}
  >
    {#snippet row(delivery)}
      {const { event_type, resource: about, attempts: count } = $derived(delivery.extra_attrs)}
      <td class="wide">
        {t.types[event_type] ?? event_type}
        <div class="muted">{shortened(about)}</div>
      </td>
      <td class="wide">
        <Status tone={tones[delivery.status] ?? 'neutral'}>{t.statuses[delivery.status]}</Status>
        <div class="muted">{delivery.status_message}</div>
      </td>
      <td class="end">{count}</td>
      <td><Time at={delivery.start_time} /></td>
      <td class="end">
        <button class="small" aria-label={t.delivery(delivery.id)} onclick={() => (opened = delivery)}>
          {t.details}
        </button>
      </td>
    {/snippet}
    {#snippet empty()}<Empty text={t.noDeliveries} />{/snippet}
  </PagedTable>
</Card>

{#if opened}
  <Dialog title={t.delivery(opened.id)} wide onclose={() => (opened = undefined)}>
    <div class="stack">
      <Load from={attempts}>
        {#snippet children(text)}<Code label={t.attempts} {text} />{/snippet}
      </Load>
      <Code label={t.body} text={JSON.stringify(JSON.parse(opened.extra_attrs.payload), null, 2)} />
    </div>
  </Dialog>
{/if}

<style>
  .wide {
    min-width: 10rem;
    overflow-wrap: anywhere;
  }
</style>
