<!-- Moves an account to another source, or makes it local. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { api } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { Field, FormDialog } from '@/parts';
  import access from '@text/access';
  import SourceSelect from '../identity/SourceSelect.svelte';
  import { about, type User } from './users';

  let { user, onclose }: { user: User; onclose: () => void } = $props();

  const t = access.identity;
  const before = untrack(() => ({
    source: user.identity?.source ?? 'local',
    name: user.identity?.name ?? user.username,
    id: '',
    password: '',
  }));
  const form = $state({ ...before });
  const isLocal = $derived(form.source === 'local');
  const isUnchanged = $derived(form.source === before.source && (isLocal || (form.name === before.name && !form.id)));

  async function save() {
    const { source, name, id, password } = form;
    await api.PUT('/identity/users/{user_id}', {
      ...about(user),
      body: isLocal ? { source, password } : { source, name, id },
    });
    notify(access.saved);
  }
</script>

<FormDialog title={t.moveOf(user.username)} submit={t.move} action={save} disabled={isUnchanged} {onclose}>
  <p>{t.moveText}</p>
  <SourceSelect always bind:value={form.source} />
  {#if !isLocal}
    <Field label={t.name} required field="name" bind:value={form.name} />
    <Field label={t.id} hint={t.idHint} field="id" bind:value={form.id} />
  {:else if !isUnchanged}
    <Field
      label={access.password.new}
      hint={access.password.rules}
      type="password"
      autocomplete="new-password"
      required
      field="password"
      bind:value={form.password}
    />
  {/if}
</FormDialog>
