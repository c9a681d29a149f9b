<!-- All robots: those of the system and those of projects. -->
<script lang="ts">
  import { resource } from '@/frame/resource.svelte';
  import { address, setQuery } from '@/frame/router.svelte';
  import { Card, Notice, Page } from '@/parts';
  import menu from '@text/menu';
  import t from '@text/robots';
  import { allProjects, robotsOf } from './lists';
  import { SYSTEM } from './permissions';
  import RobotTable from './RobotTable.svelte';

  /** The node lists robots project by project, so each project costs a request. */
  const MOST_PROJECTS = 100;

  const chosen = $derived(address.value('project'));
  let projects = $state.raw<string[]>([]);
  const robots = resource(
    async () => {
      const only = chosen;
      const all = await allProjects();
      projects = all.map(({ name }) => name);
      const owners = [{ name: SYSTEM, project_id: undefined }, ...all].filter(({ name }) => !only || name === only);
      const lists = owners
        .slice(0, 1 + MOST_PROJECTS)
        .map(async ({ name, project_id }) => (await robotsOf(project_id)).map((robot) => ({ ...robot, owner: name })));
      return (await Promise.all(lists)).flat();
    },
    { topics: ['access'] },
  );
  let table: RobotTable;
</script>

<Page title={menu.robots} lead={t.lead}>
  {#snippet actions()}
    <button class="primary" disabled={!robots.data} onclick={() => table.create()}>{t.create}</button>
  {/snippet}
  {#if !chosen && projects.length > MOST_PROJECTS}<Notice tone="info">{t.onlySome(MOST_PROJECTS)}</Notice>{/if}
  <Card>
    <RobotTable bind:this={table} {robots} {projects} project={projects.find((name) => name === chosen)}>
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
