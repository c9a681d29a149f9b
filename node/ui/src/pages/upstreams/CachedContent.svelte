<!-- The repositories that a site has cached in one project. -->
<script lang="ts">
  import { api, at, paged } from '@/api/client';
  import { count, host, shell } from '@/frame/format';
  import { projectLink, repositoryLink } from '@/frame/links';
  import { Card, Command, Empty, PagedTable, Time, type PageQuery } from '@/parts';
  import t from '@text/upstreams';
  import PrefetchDialog from '../projects/PrefetchDialog.svelte';

  let { project, site }: { project: string; site: string } = $props();
  let isPrefetching = $state(false);
</script>

<Card title={t.cachedIn(project)}>
  {#snippet actions()}
    <a class="button" href={projectLink(project)}>{t.openProject}</a>
    {#if !site}<button onclick={() => (isPrefetching = true)}>{t.prefetch}</button>{/if}
  {/snippet}
  <PagedTable
    label={t.cachedIn(project)}
    name={project}
    columns={[t.repository, { label: t.images, end: true }, t.changed]}
    fresh={{ topics: ['images'] }}
    load={(query: PageQuery) =>
      paged(
        api.GET('/projects/{project_name}/repositories', {
          params: { path: { project_name: project }, query },
          ...at(site),
        }),
      )}
  >
    {#snippet row({ name, artifact_count, update_time })}
      <td>
        {#if site}{name}{:else}<a href={repositoryLink(name)}>{name}</a>{/if}
      </td>
      <td class="end">{count(artifact_count)}</td>
      <td><Time at={update_time} /></td>
    {/snippet}
    {#snippet empty()}
      <Empty text={t.nothingCached}><Command text={shell`docker pull ${`${host}/${project}/library/alpine`}`} /></Empty>
    {/snippet}
  </PagedTable>
</Card>

{#if isPrefetching}<PrefetchDialog {project} onclose={() => (isPrefetching = false)} />{/if}
