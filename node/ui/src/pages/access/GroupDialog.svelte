<!-- Creates a group, or changes its name, source and members. -->
<script lang="ts">
  import X from '@lucide/svelte/icons/x';
  import { untrack } from 'svelte';
  import { api } from '@/api/client';
  import { listChanges, withListChanges } from '@/frame/changes';
  import { attempt, notify } from '@/frame/feedback.svelte';
  import { Check, Field, FormDialog } from '@/parts';
  import t from '@text/access';
  import common from '@text/frame';
  import SourceSelect from '../identity/SourceSelect.svelte';
  import { aboutGroup, membersOf, shortName, type Group } from './groups';
  import NameField from './NameField.svelte';

  interface Props {
    group?: Group;
    /** For a new group: the group of a source that it stands for. */
    mapped?: Pick<Group, 'source' | 'source_group'>;
    onsaved?: () => void;
    onclose: () => void;
  }
  let { group, mapped, onsaved, onclose }: Props = $props();

  /** Harbor's type for a group that comes from no directory. */
  const PLAIN_GROUP = 2;
  const stored = untrack(() => group && { id: group.id, name: group.group_name });
  const before = untrack(() => group?.usernames ?? []);
  const origin = untrack(() => group ?? mapped);
  const storedLink = { source: origin?.source ?? 'local', source_group: origin?.source_group ?? '' };
  const link = $state({ ...storedLink });
  const isLocal = $derived(link.source === 'local');
  let name = $state(stored?.name ?? shortName(storedLink.source_group));
  let members = $state(before);
  const wasViewer = untrack(() => !!group?.fleet_viewer);
  let isViewer = $state(wasViewer);
  let typed = $state('');

  function add() {
    if (typed.trim()) members = [...new Set([...members, typed.trim()])];
    typed = '';
  }

  function onkeydown(event: KeyboardEvent) {
    if (event.key !== 'Enter' || !typed) return;
    event.preventDefault();
    add();
  }

  /** Saves in several requests. Each that succeeds adds its inverse to `undo`. */
  async function write(group_name: string, undo: (() => Promise<unknown>)[]) {
    const wanted = { source: link.source, source_group: isLocal ? '' : link.source_group.trim() || group_name };
    let id = stored?.id;
    if (id === undefined) {
      const { response } = await api.POST('/usergroups', {
        body: { group_name, ...(isLocal ? { group_type: PLAIN_GROUP } : wanted) },
      });
      id = Number(response.headers.get('Location')?.split('/').pop());
      undo.push(() => api.DELETE('/usergroups/{group_id}', options));
    }
    const options = aboutGroup(id);
    async function change<T>(set: (value: T) => Promise<unknown>, from: T, to: T) {
      await set(to);
      if (stored) undo.push(() => set(from));
    }
    if (stored && group_name !== stored.name) {
      const rename = (group_name: string) => api.PUT('/usergroups/{group_id}', { ...options, body: { group_name } });
      await change(rename, stored.name, group_name);
    }
    if (Object.values(listChanges(before, members)).flat().length) {
      const setMembers = (usernames: string[]) =>
        api.PUT('/mesh/usergroups/{group_id}/members', { ...options, body: { usernames } });
      const present = (await membersOf(id)).usernames;
      await change(setMembers, present, withListChanges(present, before, members));
    }
    if (isViewer !== wasViewer) {
      const setViewer = (fleet_viewer: boolean) =>
        api.PUT('/mesh/usergroups/{group_id}/fleet_viewer', { ...options, body: { fleet_viewer } });
      await change(setViewer, wasViewer, isViewer);
    }
    if (stored && (wanted.source !== storedLink.source || wanted.source_group !== storedLink.source_group)) {
      await api.PUT('/identity/groups/{group_id}', { ...options, body: wanted });
    }
  }

  async function save() {
    add();
    const undo: (() => Promise<unknown>)[] = [];
    try {
      await write(name.trim(), undo);
    } catch (error) {
      // A form that shows an error has saved nothing.
      for (const step of undo.toReversed()) await attempt(step);
      throw error;
    }
    notify(group ? t.saved : t.wasCreated(name.trim()));
    onsaved?.();
  }
</script>

<FormDialog
  title={group ? t.editOne(group.group_name) : t.groups.create}
  submit={group ? common.save : common.create}
  action={save}
  {onclose}
>
  <Field label={t.name} field="name" bind:value={name} required />
  <SourceSelect bind:value={link.source} />
  {#if !isLocal}<Field
      label={t.groups.sourceGroup}
      hint={t.groups.sourceGroupHint}
      bind:value={link.source_group}
    />{/if}
  <div class="adding">
    <NameField label={isLocal ? t.groups.addUser : t.groups.addFurther} bind:value={typed} {onkeydown} />
    <button type="button" onclick={add}>{t.groups.add}</button>
  </div>
  {#if members.length}
    <ul class="row" aria-label={t.groups.members}>
      {#each members as member, index (index)}
        <li class="row tight">
          {member}
          <button
            type="button"
            class="icon"
            aria-label={t.removeOne(member)}
            onclick={() => (members = members.filter((other) => other !== member))}
          >
            <X />
          </button>
        </li>
      {/each}
    </ul>
  {/if}
  <Check label={t.viewer.title} hint={t.viewer.hint} bind:checked={isViewer} />
</FormDialog>

<style>
  .adding {
    display: grid;
    grid-template-columns: 1fr auto;
    align-items: end;
    gap: 0.5rem;
  }
  ul {
    padding: 0;
  }
  li {
    padding-left: 0.6rem;
    border: 1px solid var(--line);
    border-radius: 6px;
    overflow-wrap: anywhere;
  }
</style>
