<!-- Creates or changes a role. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { api, body, type Api } from '@/api/client';
  import { withListChanges } from '@/frame/changes';
  import { notify } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { Field, FormDialog, Select } from '@/parts';
  import t from '@text/access';
  import common from '@text/frame';
  import { loadVocabulary, pairOf, roleName, wordOf } from './permissions';
  import PermissionTable from './PermissionTable.svelte';

  let { role, roles, onclose }: { role?: Api['Role']; roles: Api['Role'][]; onclose: () => void } = $props();

  // A role may have what a robot can be given, and what any other role has.
  const vocabulary = resource(loadVocabulary, { immutable: true });
  const offered = $derived([
    ...(vocabulary.data?.project ?? []),
    ...roles.flatMap((one) => one.permissions).map(wordOf),
  ]);

  const wordsOf = (one?: Api['Role']) => one?.permissions.map(wordOf) ?? [];
  let draft = $state(
    untrack(() => ({ name: role?.name ?? '', description: role?.description ?? '', held: wordsOf(role) })),
  );
  const initial = untrack(() => $state.snapshot(draft));
  let model = $state('');

  function startFrom(name: string) {
    model = name;
    draft.held = wordsOf(roles.find((one) => one.name === name));
  }

  async function save() {
    const [name, description, permissions] = [draft.name.trim(), draft.description, draft.held.map(pairOf)];
    if (role) {
      // Harbor's route takes the whole role, so what was not changed here is read again.
      const params = { path: { role_id: String(role.id) } };
      const present = await body(api.GET('/mesh/roles/{role_id}', { params }));
      const change = {
        description: description === initial.description ? present.description : description,
        permissions: withListChanges(wordsOf(present), initial.held, draft.held).map(pairOf),
      };
      await api.PUT('/mesh/roles/{role_id}', { params, body: change });
    } else await api.POST('/mesh/roles', { body: { name, description, permissions } });
    notify(role ? t.saved : t.wasCreated(name));
  }
</script>

<FormDialog
  title={role ? t.editOne(role.name) : t.roles.create}
  submit={role ? common.save : common.create}
  action={save}
  wide
  {onclose}
>
  {#if !role}<Field label={t.name} field="name" bind:value={draft.name} required />{/if}
  <Field label={t.description} field="description" bind:value={draft.description} />
  {#if !role}
    <Select
      label={t.roles.startFrom}
      bind:value={() => model, startFrom}
      options={[
        { value: '', label: t.roles.nothing },
        ...roles.map(({ name }) => ({ value: name, label: roleName(name) })),
      ]}
    />
  {/if}
  <fieldset>
    <legend>{t.roles.permissions}</legend>
    <PermissionTable {offered} bind:held={draft.held} />
  </fieldset>
</FormDialog>
