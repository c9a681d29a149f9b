<!-- All robots: those of the system and those of projects. -->
<script lang="ts">
  import { api, containing, paged } from '@/api/client';
  import { resource } from '@/frame/resource.svelte';
  import { address, setQuery } from '@/frame/router.svelte';
  import { Card, Page } from '@/parts';
  import type { PageQuery } from '@/parts/types';
  import menu from '@text/menu';
  import t from '@text/robots';
  import { allProjects } from './lists';
  import { SYSTEM } from './permissions';
  import RobotTable from './RobotTable.svelte';

  const chosen = $derived(address.value('project'));
  const found = resource(allProjects, { topics: ['access'] });
  const projects = $derived(found.data?.map(({ name }) => name) ?? []);

  async function load(query: PageQuery, search: string) {
    const owner = chosen === SYSTEM ? 'level=system' : chosen && `project=${encodeURIComponent(chosen)}`;
    const q = [owner, containing('name', search)].filter(Boolean).join(',') || undefined;
    const { items, total } = await paged(api.GET('/mesh/robots', { params: { query: { ...query, q } } }));
    return { items: items.map((robot) => ({ ...robot, owner: robot.project ?? SYSTEM })), total };
  }
  let table: RobotTable;
</script>

<Page title={menu.robots} lead={t.lead}>
  {#snippet actions()}
    <button class="primary" disabled={!found.data} onclick={() => table.create()}>{t.create}</button>
  {/snippet}
  <Card>
    <RobotTable bind:this={table} robots={load} {projects} project={projects.find((name) => name === chosen)}>
      {#snippet tools()}
        <select aria-label={t.filter} bind:value={() => chosen, (project) => setQuery({ project, page: '' })}>
          <option value="">{t.all}</option>
          <option value={SYSTEM}>{t.ofSystem}</option>
          {#each projects as name, index (index)}<option value={name}>{name}</option>{/each}
        </select>
      {/snippet}
    </RobotTable>
  </Card>
</Page>
