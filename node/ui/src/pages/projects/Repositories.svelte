<!-- The repositories of a project, and the commands that fill it. -->
<script lang="ts">
  import { api, containing, paged, type Api } from '@/api/client';
  import { count, host, shell } from '@/frame/format';
  import { repositoryLink } from '@/frame/links';
  import type { May } from '@/frame/rights.svelte';
  import { session } from '@/frame/session.svelte';
  import { Card, Command, Empty, PagedTable, Time } from '@/parts';
  import words from '@text/projects';
  import ClientSetup from '../home/ClientSetup.svelte';
  import PrefetchDialog from './PrefetchDialog.svelte';
  import { isCache, isPublic } from './project';

  let { project, may }: { project: Api['Project']; may: May } = $props();

  const { repositories: t, commands } = words;
  const name = $derived(project.name);
  const image = $derived(`${host}/${name}/IMAGE:TAG`);
  const pushes = $derived(!isCache(project) && may('repository', 'push'));
  let isPrefetching = $state(false);
</script>

{#snippet prefetch()}
  <button onclick={() => (isPrefetching = true)}>{words.prefetch.open}</button>
{/snippet}

<Card>
  <PagedTable
    label={t.title}
    search={t.search}
    sort="name"
    columns={[
      { label: t.name, sort: 'name' },
      { label: t.artifacts, end: true },
      { label: t.pulls, sort: 'pull_count', end: true },
      { label: t.updated, sort: 'update_time', end: true },
    ]}
    load={(query, search) =>
      paged(
        api.GET('/projects/{project_name}/repositories', {
          params: { path: { project_name: name }, query: { ...query, q: containing('name', search) } },
        }),
      )}
    fresh={{ topics: ['images'] }}
    tools={isCache(project) && may('artifact', 'create') ? prefetch : undefined}
  >
    {#snippet row(repository)}
      <td>
        <a href={repositoryLink(repository.name)}>{repository.name.slice(name.length + 1)}</a>
        {#if repository.description}<div class="muted small summary">{repository.description}</div>{/if}
      </td>
      <td class="end">{count(repository.artifact_count)}</td>
      <td class="end">{count(repository.pull_count)}</td>
      <td class="end"><Time at={repository.update_time} /></td>
    {/snippet}
    {#snippet empty()}<Empty text={isCache(project) ? t.noneCached : t.none} />{/snippet}
  </PagedTable>
</Card>

<Card
  title={pushes ? commands.push : isCache(project) ? commands.pullThrough : commands.pull}
  lead={isCache(project) ? commands.pullThroughLead : undefined}
>
  <ClientSetup />
  {#if session.user && (pushes || !isPublic(project))}
    <Command label={commands.signIn} text={shell`docker login ${host} -u ${session.user.name}`} />
  {/if}
  {#if pushes}
    <Command label={commands.tag} text={shell`docker tag IMAGE:TAG ${image}`} />
    <Command label={commands.send} text={shell`docker push ${image}`} />
  {:else}
    <Command label={commands.fetch} text={shell`docker pull ${image}`} />
  {/if}
</Card>

{#if isPrefetching}<PrefetchDialog project={name} onclose={() => (isPrefetching = false)} />{/if}

<style>
  .summary {
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
</style>
