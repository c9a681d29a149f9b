<!-- The entries of one site's own audit log that match the filters in the address. -->
<script lang="ts">
  import { api, at, paged, warningOf } from '@/api/client';
  import { Empty, Notice, PagedTable, type PageQuery } from '@/parts';
  import t from '@text/audit';
  import common from '@text/frame';
  import menu from '@text/menu';
  import { clearFilters, filterTerms, isFiltered } from './audit';
  import AuditCells from './AuditCells.svelte';

  let { project, site }: { project?: string; site: string } = $props();

  let hasStoppedEarly = $state(false);
  let latestRequest = 0;

  async function load(page: PageQuery) {
    const request = ++latestRequest;
    const query = { ...page, q: filterTerms() };
    const answer = project
      ? api.GET('/projects/{project_name}/auditlog-exts', {
          params: { path: { project_name: project }, query },
          ...at(site),
        })
      : api.GET('/auditlog-exts', { params: { query }, ...at(site) });
    const { response } = await answer;
    // A slow answer to an earlier search says nothing about the present one.
    if (request === latestRequest) hasStoppedEarly = !!warningOf(response);
    return paged(answer);
  }
</script>

{#if hasStoppedEarly}<Notice tone="warning">{t.stoppedEarly}</Notice>{/if}
<PagedTable
  label={menu.audit}
  search={t.search}
  sort="-op_time"
  columns={[{ label: common.time, sort: 'op_time' }, t.account, t.operation, t.resource, t.outcome]}
  dense
  {load}
  fresh={{ topics: ['audit'], every: 10_000 }}
>
  {#snippet tools()}{#if isFiltered()}<button class="small" onclick={clearFilters}>{t.clear}</button>{/if}{/snippet}
  {#snippet row(entry)}<AuditCells {entry} />{/snippet}
  {#snippet empty()}
    <Empty text={hasStoppedEarly ? t.noneSearched : isFiltered() ? common.noMatch : t.none} />
  {/snippet}
</PagedTable>
