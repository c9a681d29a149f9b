<!-- Creates or changes a robot. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { api, body, type Api } from '@/api/client';
  import { now } from '@/frame/clock.svelte';
  import { notify } from '@/frame/feedback.svelte';
  import { dateTime, instant } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { Check, Field, FormDialog, Select } from '@/parts';
  import a from '@text/access';
  import common from '@text/frame';
  import t from '@text/robots';
  import { EVERYWHERE, loadVocabulary, permissionsOf, placesOf, PRESETS, SYSTEM } from './permissions';
  import RobotRights from './RobotRights.svelte';
  import SystemRobotRights from './SystemRobotRights.svelte';

  interface Props {
    robot?: Api['Robot'];
    /** The project that the robot belongs to, or SYSTEM. Without it the user chooses. */
    owner?: string;
    /** The projects to choose from. */
    projects?: string[];
    oncreated: (robot: Api['RobotCreated']) => void;
    onclose: () => void;
  }
  let { projects = [], oncreated, onclose, ...given }: Props = $props();
  const { robot, owner } = untrack(() => ({ ...given }));

  const [NEVER, UNCHANGED, DAY] = [-1, 0, 86_400_000];
  const ends = instant((robot?.expires_at ?? 0) * 1000);
  const vocabulary = resource(loadVocabulary, { immutable: true });
  const offered = $derived(vocabulary.data ?? { project: [], system: [] });

  const before = robot
    ? placesOf(robot)
    : [{ namespace: untrack(() => projects[0]) ?? EVERYWHERE, held: PRESETS.pull }];
  let draft = $state({
    name: '',
    owner,
    description: robot?.description ?? '',
    disable: robot?.disable ?? false,
    ignorePulls: robot?.ignore_pulls ?? false,
    days: ends ? UNCHANGED : NEVER,
    held: before[0]?.held ?? [],
    places: before.some(({ namespace }) => namespace === SYSTEM)
      ? before
      : [...before, { namespace: SYSTEM, held: [] }],
  });

  async function save() {
    const { name, owner = SYSTEM, description, disable, days, held, places } = draft;
    const ignore_pulls = draft.ignorePulls === (robot?.ignore_pulls ?? false) ? undefined : draft.ignorePulls;
    const permissions = permissionsOf(owner === SYSTEM ? places : [{ namespace: owner, held }]);
    const isSame = robot && JSON.stringify(permissions) === JSON.stringify(permissionsOf(placesOf(robot)));
    if (!permissions.length && !isSame) throw new Error(t.needsRights);
    if (!robot) {
      const level = owner === SYSTEM ? 'system' : 'project';
      const wanted = { name: name.trim(), description, level, duration: days, permissions, ignore_pulls };
      return oncreated(await body(api.POST('/robots', { body: wanted })));
    }
    // The node counts a robot's days from its creation.
    const age = Math.max(0, Math.round((now() - Date.parse(robot.creation_time)) / DAY));
    // Only what was changed is sent, so that a change by somebody else stays.
    const change = {
      description: description === robot.description ? undefined : description,
      disable: disable === robot.disable ? undefined : disable,
      duration: days > 0 ? age + days : days === NEVER && ends ? NEVER : undefined,
      permissions: isSame ? undefined : permissions,
      ignore_pulls,
    };
    await api.PUT('/robots/{robot_id}', { params: { path: { robot_id: String(robot.id) } }, body: change });
    notify(a.saved);
  }
</script>

<FormDialog
  title={robot ? a.editOne(robot.name) : t.create}
  submit={robot ? common.save : common.create}
  action={save}
  {onclose}
>
  {#if !robot}<Field label={a.name} hint={t.nameHint} field="name" bind:value={draft.name} required />{/if}
  {#if !owner}
    <Select
      label={t.belongsTo}
      required
      bind:value={() => draft.owner ?? '', (chosen) => (draft.owner = chosen)}
      options={[
        ...(draft.owner ? [] : [{ value: '', label: t.choose }]),
        ...projects.map((value) => ({ value, label: value })),
        { value: SYSTEM, label: t.several },
      ]}
    />
  {/if}
  {#if draft.owner === SYSTEM}
    <SystemRobotRights bind:places={draft.places} {projects} {offered} />
  {:else}
    <RobotRights offered={offered.project} bind:held={draft.held} />
  {/if}
  <Select
    label={t.expires}
    bind:value={draft.days}
    options={[
      ...(ends ? [{ value: UNCHANGED, label: t.asBefore(dateTime(ends)) }] : []),
      { value: NEVER, label: common.never },
      ...[7, 30, 90, 365].map((value) => ({ value, label: t.inDays(value) })),
    ]}
  />
  <Field label={a.description} field="description" bind:value={draft.description} />
  <Check label={a.pulls.ignore} hint={a.pulls.hint} bind:checked={draft.ignorePulls} />
  {#if robot}<Check label={a.disabled} hint={t.disabledHint} bind:checked={draft.disable} />{/if}
</FormDialog>
