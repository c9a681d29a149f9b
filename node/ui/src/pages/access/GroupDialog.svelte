<!-- Creates a group, or changes its name, source and members. -->
<script lang="ts">
  import X from '@lucide/svelte/icons/x';
  import { untrack } from 'svelte';
  import { api } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { Check, Field, FormDialog } from '@/parts';
  import t from '@text/access';
  import common from '@text/frame';
  import SourceSelect from '../identity/SourceSelect.svelte';
  import { aboutGroup, membersOf, type Group } from './groups';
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
  /** The group as the node has it. A new one is kept here, so that a second try does not create it again. */
  let stored = untrack(() => group && { id: group.id, name: group.group_name });
  const before = untrack(() => group?.usernames ?? []);
  const origin = untrack(() => group ?? mapped);
  let storedLink = { source: origin?.source ?? 'local', source_group: origin?.source_group ?? '' };
  const link = $state({ ...storedLink });
  const isLocal = $derived(link.source === 'local');
  // Of a distinguished name, the first value is offered.
  let name = $state(stored?.name ?? storedLink.source_group.replace(/^\w+=([^,]+),.*/, '$1'));
  let members = $state(before);
  let wasViewer = untrack(() => !!group?.fleet_viewer);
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

  async function save() {
    add();
    const group_name = name.trim();
    const wanted = { source: link.source, source_group: isLocal ? '' : link.source_group.trim() || group_name };
    if (!stored) {
      const { response } = await api.POST('/usergroups', {
        body: { group_name, ...(isLocal ? { group_type: PLAIN_GROUP } : wanted) },
      });
      storedLink = wanted;
      stored = { id: Number(response.headers.get('Location')?.split('/').pop()), name: group_name };
    } else if (group_name !== stored.name) {
      await api.PUT('/usergroups/{group_id}', { ...aboutGroup(stored.id), body: { group_name } });
      stored.name = group_name;
    }
    if (wanted.source !== storedLink.source || wanted.source_group !== storedLink.source_group) {
      await api.PUT('/identity/groups/{group_id}', { ...aboutGroup(stored.id), body: wanted });
      storedLink = wanted;
    }
    const added = members.filter((member) => !before.includes(member));
    const removed = before.filter((member) => !members.includes(member));
    if (added.length || removed.length) {
      // The node takes the whole list, which somebody else may have changed since the form was opened.
      const usernames = [...new Set([...(await membersOf(stored.id)).usernames, ...added])].filter(
        (one) => !removed.includes(one),
      );
      await api.PUT('/mesh/usergroups/{group_id}/members', { ...aboutGroup(stored.id), body: { usernames } });
    }
    if (isViewer !== wasViewer) {
      const body = { fleet_viewer: isViewer };
      await api.PUT('/mesh/usergroups/{group_id}/fleet_viewer', { ...aboutGroup(stored.id), body });
      wasViewer = isViewer;
    }
    notify(group ? t.saved : t.wasCreated(group_name));
    onsaved?.();
  }
</script>

<FormDialog
  title={group ? t.editOne(group.group_name) : t.groups.create}
  submit={group ? common.save : common.create}
  action={save}
  {onclose}
>
  <Field label={t.name} bind:value={name} required />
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
