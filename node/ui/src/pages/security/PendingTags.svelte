<!-- The pushed tags of a project that wait for their gates. Without any it shows nothing. -->
<script lang="ts">
  import { api, paged, repositoryPath, type Api } from '@/api/client';
  import { confirm } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import type { May } from '@/frame/rights.svelte';
  import { Card, PagedTable, Time, type PageQuery } from '@/parts';
  import common from '@text/frame';
  import words from '@text/security';
  import DigestLink from '../images/DigestLink.svelte';
  import { asSentence, DECISIONS } from './security';

  let { project, may }: { project: string; may: May } = $props();

  const t = words.held;
  const load = ({ page, page_size }: PageQuery) =>
    paged(
      api.GET('/mesh/projects/{project_name}/held-tags', {
        params: { path: { project_name: project }, query: { page, page_size } },
      }),
    );
  const first = resource(() => load({ page: 1, page_size: 1 }), { topics: ['images'] });

  const drop = ({ repository, tag }: Api['HeldTagInfo']) =>
    confirm({
      title: t.dropNamed(`${repository}:${tag}`),
      text: t.dropText,
      submit: t.drop,
      action: () =>
        api.DELETE('/mesh/projects/{project_name}/repositories/{repository_name}/held-tags/{tag_name}', {
          params: { path: { ...repositoryPath(repository), tag_name: tag } },
        }),
    });
</script>

{#if first.data?.total}
  <Card title={t.title} lead={t.lead}>
    <PagedTable
      label={t.title}
      name="held"
      columns={[t.tag, words.image, t.waitsFor, t.pushed, { label: common.actions, end: true, hidden: true }]}
      {load}
      fresh={DECISIONS}
    >
      {#snippet row(held)}
        {const name = $derived(`${held.repository}:${held.tag}`)}
        <td>{name}</td>
        <td>
          {#if held.digest}<DigestLink repository={held.repository} digest={held.digest} />{:else}{common.none}{/if}
        </td>
        <td>
          {#each new Set(held.objections.map(({ message }) => message)) as message (message)}
            <div>{asSentence(message)}</div>
          {:else}
            <span class="muted">{t.passes}</span>
          {/each}
        </td>
        <td><Time at={held.pushed} /></td>
        <td class="end">
          {#if may('tag', 'delete')}
            <button class="small" aria-label={t.dropNamed(name)} onclick={() => drop(held)}>{t.drop}</button>
          {/if}
        </td>
      {/snippet}
      {#snippet empty()}{/snippet}
    </PagedTable>
  </Card>
{/if}
