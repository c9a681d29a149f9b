<!-- A site's nodes, database, bucket and history of records, as far as it has them. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { bytes, count, duration } from '@/frame/format';
  import { Card, Meter, Status, Table, Time } from '@/parts';
  import t from '@text/engines';
  import common from '@text/frame';

  let { status }: { status: Api['NodeStatus'] } = $props();

  const { cluster, bucket, history } = $derived(status);
  const tones = { leader: 'good', follower: 'good', offline: 'error', unknown: 'neutral' } as const;
</script>

{#snippet connection(address: string, failure: string | null | undefined, isKnown: boolean)}
  <dt>{t.address}</dt>
  <dd><code>{address}</code></dd>
  <dt>{t.state}</dt>
  <dd>
    {#if failure}<Status tone="error" wraps>{failure}</Status>
    {:else if isKnown}<Status tone="good">{t.available}</Status>
    {:else}<Status tone="neutral">{t.states.unknown}</Status>{/if}
  </dd>
{/snippet}

{#if cluster}
  <Card title={t.nodes} lead={t.nodesLead}>
    <Table label={t.nodes} columns={t.columns} rows={cluster.nodes}>
      {#snippet row(node)}
        <td>{node.name}</td>
        <td>
          <Status tone={node.fault ? 'error' : tones[node.state]}>{t.states[node.state]}</Status>
          {#if node.fault}<div class="muted small">{node.fault}</div>{/if}
        </td>
        <td>{node.state === 'follower' ? t.lag(node.lag) : common.none}</td>
        <td><code>{node.address}</code></td>
        <td>{node.version}</td>
      {/snippet}
    </Table>
  </Card>
{/if}
<div class="columns">
  {#if cluster}
    <Card title={t.database}>
      <dl class="facts">
        {@render connection(cluster.database.address, cluster.database.failure, true)}
        <dt>{t.log}</dt>
        <dd>{bytes(cluster.database.log_bytes)}</dd>
        {#each cluster.database.unsafe_settings as { name, risk }, index (index)}
          <dt>{t.unsafe}</dt>
          <dd><Status tone="warning" wraps><code>{name}</code>: {risk}</Status></dd>
        {/each}
      </dl>
    </Card>
  {/if}
  {#if bucket}
    <Card title={t.bucket}>
      <dl class="facts">
        {@render connection(bucket.url, bucket.failure, bucket.last_success != null)}
        <dt>{t.objects}</dt>
        <dd>{count(bucket.objects)}</dd>
        {#if bucket.local_only_blobs}
          <dt>{t.localOnly}</dt>
          <dd>{count(bucket.local_only_blobs)}</dd>
        {/if}
        {#if !bucket.leaving}
          <dt>{t.workingCopy}</dt>
          <dd>
            <Meter
              value={bucket.local_bytes}
              max={bucket.local_limit}
              warns={false}
              text={t.used(bytes(bucket.local_bytes), bytes(bucket.local_limit))}
            />
          </dd>
        {/if}
        {#if bucket.plain_http}
          <dt>{t.unsafe}</dt>
          <dd><Status tone="warning" wraps>{t.plainHttp}</Status></dd>
        {/if}
      </dl>
    </Card>
  {/if}
  {#if history}
    <Card title={t.history} lead={t.historyLead(duration(history.window_seconds))}>
      <dl class="facts">
        <dt>{t.held}</dt>
        <dd>{count(history.held)}</dd>
        <dt>{t.setAside}</dt>
        <dd>{count(history.set_aside)}</dd>
        <dt>{t.erased}</dt>
        <dd>{count(history.erased)}</dd>
        <dt>{t.lastCut}</dt>
        <dd><Time at={history.last_cut} otherwise={common.never} /></dd>
        {#if history.awaited_authority}
          <dt>{t.awaited}</dt>
          <dd>{history.awaited_authority}</dd>
        {/if}
      </dl>
    </Card>
  {/if}
</div>
