<!-- A list of robots, with all that can be done to them. -->
<script lang="ts" module>
  import type { Api } from '@/api/client';

  /** `owner` is the name of the robot's project, or SYSTEM. */
  export type OwnedRobot = Api['Robot'] & { owner: string };
</script>

<script lang="ts">
  import type { Snippet } from 'svelte';
  import { api, body, type Paged } from '@/api/client';
  import { confirm, feedback, notify } from '@/frame/feedback.svelte';
  import { shell } from '@/frame/format';
  import type { Resource } from '@/frame/resource.svelte';
  import type { May } from '@/frame/rights.svelte';
  import { Command, Empty, Load, LocalTable, PagedTable } from '@/parts';
  import type { PageQuery } from '@/parts/types';
  import a from '@text/access';
  import common from '@text/frame';
  import menu from '@text/menu';
  import t from '@text/robots';
  import { tellRobotsLeft } from './lists';
  import RobotCells from './RobotCells.svelte';
  import RobotDialog from './RobotDialog.svelte';
  import NewSecret from './NewSecret.svelte';

  interface Props {
    /** All of them, or a function that asks the node for one page. */
    robots: Resource<OwnedRobot[]> | ((query: PageQuery, search: string) => Promise<Paged<OwnedRobot>>);
    /** Set if all of them belong to this project. */
    project?: string;
    projects?: string[];
    may?: May;
    tools?: Snippet;
  }
  let { robots, project, projects, may = () => true, tools }: Props = $props();

  let editing = $state.raw<{ robot?: Api['Robot']; owner?: string }>();
  let told = $state.raw<{ name: string; secret: string }>();

  const list = $derived({
    label: menu.robots,
    search: t.search,
    sort: 'name',
    columns: [
      { label: a.name, sort: 'name' },
      t.rights,
      a.state,
      { label: t.expires, sort: 'expires' },
      { label: common.actions, hidden: true },
    ],
    tools,
    key: (robot: OwnedRobot) => `${robot.owner} ${robot.id}`,
  });

  export function create() {
    editing = { owner: project };
  }

  const named = (robot: Api['Robot']) => ({ params: { path: { robot_id: String(robot.id) } } });

  function renew(robot: Api['Robot']) {
    confirm({
      title: t.newSecretFor(robot.name),
      text: t.newSecretText,
      submit: t.replace,
      async action() {
        const { secret } = await body(api.PATCH('/robots/{robot_id}', { ...named(robot), body: {} }));
        told = { name: robot.name, secret };
      },
    });
  }

  function remove(robot: Api['Robot']) {
    confirm({
      title: a.askDelete(robot.name),
      text: t.deleteText,
      submit: common.delete,
      async action() {
        const left = await body(api.DELETE('/robots/{robot_id}', named(robot)));
        notify(a.wasDeleted(robot.name));
        tellRobotsLeft(robot.name, left);
      },
    });
  }
</script>

{#snippet row(robot: OwnedRobot)}
  <RobotCells {robot} namesPlace={!project} />
  <td class="end">
    <div class="row">
      {#if may('robot', 'update')}
        <button
          class="small"
          aria-label={a.editOne(robot.name)}
          onclick={() => (editing = { robot, owner: robot.owner })}
        >
          {common.edit}
        </button>
        <button class="small" aria-label={t.newSecretFor(robot.name)} onclick={() => renew(robot)}>
          {t.newSecret}
        </button>
      {/if}
      {#if may('robot', 'delete')}
        <button class="small danger" aria-label={a.deleteOne(robot.name)} onclick={() => remove(robot)}>
          {common.delete}
        </button>
      {/if}
    </div>
  </td>
{/snippet}
{#snippet empty()}
  <Empty text={t.none}>
    {#if may('robot', 'create')}
      <Command text={shell`portolan robot create ci --project ${project ?? 'PROJECT'}`} />
    {/if}
  </Empty>
{/snippet}

{#if typeof robots === 'function'}
  <PagedTable {...list} {row} {empty} load={robots} fresh={{ topics: ['access'] }} />
{:else}
  <Load from={robots}>
    {#snippet children(rows)}
      <LocalTable
        {...list}
        {row}
        {empty}
        {rows}
        searched={(robot) => `${robot.name} ${robot.description}`}
        sortBy={{
          name: (robot) => robot.name,
          expires: (robot) => (robot.expires_at < 0 ? Number.MAX_VALUE : robot.expires_at),
        }}
      />
    {/snippet}
  </Load>
{/if}
{#if editing}
  <RobotDialog {...editing} {projects} oncreated={(robot) => (told = robot)} onclose={() => (editing = undefined)} />
{/if}
<!-- It waits for the dialog before it, so that the focus can return to where that one was opened. -->
{#if told && !editing && !feedback.question}
  <NewSecret name={told.name} secret={told.secret} onclose={() => (told = undefined)} />
{/if}
