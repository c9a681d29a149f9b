<!-- The directories and providers. -->
<script lang="ts">
  import { count } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { address, go } from '@/frame/router.svelte';
  import { Card, Empty, Load, Table } from '@/parts';
  import t from '@text/identity';
  import SourceDialog from './SourceDialog.svelte';
  import { listSources, sourceLink } from './sources';
  import SourceState from './SourceState.svelte';

  const site = $derived(address.value('site'));
  const sources = resource(() => listSources(site), { topics: ['access'], every: 15_000 });
  let adding = $state<'ldap' | 'oidc'>();
</script>

<Card title={t.list.title} lead={t.list.lead}>
  {#snippet actions()}
    <button onclick={() => (adding = 'ldap')}>{t.ldap.create}</button>
    <button onclick={() => (adding = 'oidc')}>{t.oidc.create}</button>
  {/snippet}
  <Load from={sources}>
    {#snippet children(rows)}
      {#if rows.length}
        <Table
          label={t.list.title}
          columns={[t.name, t.state, { label: t.accounts, end: true }, { label: t.mappedGroups, end: true }]}
          {rows}
          key={({ source }) => source}
        >
          {#snippet row(source)}
            <td>
              <a href={sourceLink(source.kind, source.id, { site })}>{source.source}</a>
              <div class="muted small">{source.kind === 'ldap' ? t.ldap.kind : t.oidc.kind}</div>
            </td>
            <td><SourceState {source} /></td>
            <td class="end">{count(source.people)}</td>
            <td class="end">{count(source.groups)}</td>
          {/snippet}
        </Table>
      {:else}
        <Empty text={t.list.none} />
      {/if}
    {/snippet}
  </Load>
</Card>

{#if adding}
  {const kind = $derived(adding)}
  <SourceDialog
    {kind}
    onsaved={(id) => go(sourceLink(kind, id, { site, test: 1 }))}
    onclose={() => (adding = undefined)}
  />
{/if}
