<!-- The workload trusts: which tokens sign in as which robots. -->
<script lang="ts">
  import { api, containing, paged, type Api } from '@/api/client';
  import { confirm, messageOf, notify } from '@/frame/feedback.svelte';
  import { Card, Empty, PagedTable, Status, type PageQuery } from '@/parts';
  import common from '@text/frame';
  import words from '@text/identity';
  import { there } from '../operations/site';
  import SourceDialog from './SourceDialog.svelte';
  import { deleteSource } from './sources';

  type Trust = Api['WorkloadTrustInfo'];
  const t = words.workload;
  let editing = $state.raw<{ trust?: Trust }>();

  const load = (query: PageQuery, search: string) =>
    paged(
      api.GET('/identity/workloads', { params: { query: { ...query, q: containing('name', search) } }, ...there() }),
    );

  const remove = ({ id, name }: Trust) =>
    confirm({
      title: words.askDelete(name),
      text: t.deleteText,
      submit: common.delete,
      action: () => deleteSource('workload', id).then(() => notify(words.deleted(name))),
    });
</script>

<Card title={t.title} lead={t.lead}>
  {#snippet actions()}<button class="primary" onclick={() => (editing = {})}>{t.create}</button>{/snippet}
  <PagedTable
    label={t.title}
    search={t.search}
    sort="name"
    columns={[
      { label: words.name, sort: 'name' },
      t.tokens,
      { label: t.fields.robot[0], sort: 'robot' },
      words.state,
      { label: common.actions, end: true, hidden: true },
    ]}
    {load}
    fresh={{ topics: ['access'], every: 15_000 }}
    key={({ id }) => id}
  >
    {#snippet row(trust)}
      <td>
        {trust.name}
        {#if trust.description}<div class="muted small">{trust.description}</div>{/if}
      </td>
      <td class="long">
        {trust.issuer}
        {#each trust.claims as claim (claim)}<div><code class="muted">{claim}</code></div>{/each}
      </td>
      <td>{trust.robot}</td>
      <td class="state">
        <Status tone={trust.disabled ? 'neutral' : trust.status === 'ready' ? 'good' : 'warning'} wraps>
          {messageOf(trust.status)}
        </Status>
      </td>
      <td class="end">
        <div class="row">
          <button class="small" aria-label={words.edit(trust.name)} onclick={() => (editing = { trust })}>
            {common.edit}
          </button>
          <button class="small danger" aria-label={words.remove(trust.name)} onclick={() => remove(trust)}>
            {common.delete}
          </button>
        </div>
      </td>
    {/snippet}
    {#snippet empty()}<Empty text={t.none} />{/snippet}
  </PagedTable>
</Card>

{#if editing}<SourceDialog kind="workload" given={editing.trust} onclose={() => (editing = undefined)} />{/if}

<style>
  .long {
    min-width: 11rem;
    overflow-wrap: anywhere;
  }
  .state {
    min-width: 8rem;
  }
</style>
