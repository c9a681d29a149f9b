<!-- All routes of the API. -->
<script lang="ts">
  import { BASE } from '@/api/client';
  import { link } from '@/frame/router.svelte';
  import { Badge, Card, Load, LocalTable, Page } from '@/parts';
  import t from '@text/operations';
  import { watchOperations } from './openapi';

  const operations = watchOperations();
</script>

<Page title={t.api} lead={t.apiLead}>
  {#snippet actions()}<a class="button" href="{BASE}/mesh/openapi.json" download>{t.download}</a>{/snippet}
  <Card>
    <Load from={operations}>
      {#snippet children(rows)}
        <LocalTable
          label={t.api}
          columns={[t.route, t.summary]}
          {rows}
          search={t.searchRoutes}
          searched={({ method, path, id, summary }) => `${method} ${path} ${id} ${summary}`}
        >
          {#snippet row({ id, method, path, summary })}
            <td>
              <Badge tone={method === 'DELETE' ? 'error' : ['GET', 'HEAD'].includes(method) ? 'neutral' : 'info'}>
                {method}
              </Badge>
              <a href={link(`/api/${id}`)}><code>{path}</code></a>
            </td>
            <td>{summary}</td>
          {/snippet}
          {#snippet empty()}{/snippet}
        </LocalTable>
      {/snippet}
    </Load>
  </Card>
</Page>
