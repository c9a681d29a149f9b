<!-- The robots of one project. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { resource } from '@/frame/resource.svelte';
  import { projectRights } from '@/frame/rights.svelte';
  import { Card } from '@/parts';
  import menu from '@text/menu';
  import t from '@text/robots';
  import { robotsOf } from './lists';
  import RobotTable from './RobotTable.svelte';

  let { project }: { project: Api['Project'] } = $props();

  const id = $derived(project.project_id);
  const owner = $derived(project.name);
  const may = projectRights(() => id);
  const robots = resource(async () => (await robotsOf(id)).map((robot) => ({ ...robot, owner })), {
    topics: ['access'],
  });
  let table: RobotTable;
</script>

<Card title={menu.robots} lead={t.lead}>
  {#snippet actions()}
    {#if may('robot', 'create')}<button class="primary" onclick={() => table.create()}>{t.create}</button>{/if}
  {/snippet}
  <RobotTable bind:this={table} {robots} project={owner} {may} />
</Card>
