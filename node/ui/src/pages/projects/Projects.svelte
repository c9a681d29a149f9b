<!-- The projects that the user may see. -->
<script lang="ts">
  import { api, paged } from '@/api/client';
  import { count } from '@/frame/format';
  import { projectLink } from '@/frame/links';
  import { session } from '@/frame/session.svelte';
  import { Badge, Card, Empty, Page, PagedTable, Time } from '@/parts';
  import t from '@text/projects';
  import NewProject from './NewProject.svelte';
  import { isCache, isPublic } from './project';

  let isCreating = $state(false);
</script>

<Page title={t.title} lead={session.user ? t.lead : t.visitorLead}>
  {#snippet actions()}
    {#if session.info?.may_create_project}
      <button class="primary" onclick={() => (isCreating = true)}>{t.create}</button>
    {/if}
  {/snippet}
  <Card>
    <PagedTable
      label={t.title}
      search={t.search}
      sort="name"
      columns={[
        { label: t.name, sort: 'name' },
        t.access,
        t.kind,
        { label: t.repositories.title, end: true },
        { label: t.created, sort: 'creation_time', end: true },
      ]}
      load={(query, name) => paged(api.GET('/projects', { params: { query: { ...query, name } } }))}
      fresh={{ topics: ['access', 'images'] }}
      key={(project) => project.name}
    >
      {#snippet row(project)}
        <td><a href={projectLink(project.name)}>{project.name}</a></td>
        <td><Badge tone={isPublic(project) ? 'info' : 'neutral'}>{isPublic(project) ? t.public : t.private}</Badge></td>
        <td>{isCache(project) ? t.cacheOf(project.registries ?? []) : t.ownImages}</td>
        <td class="end">{count(project.repo_count)}</td>
        <td class="end"><Time at={project.creation_time} /></td>
      {/snippet}
      {#snippet empty()}<Empty text={t.none} />{/snippet}
    </PagedTable>
  </Card>
</Page>

{#if isCreating}<NewProject onclose={() => (isCreating = false)} />{/if}
