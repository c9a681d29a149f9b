<!-- Sets another user's password, or changes one's own. -->
<script lang="ts">
  import { tick } from 'svelte';
  import { api } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { session } from '@/frame/session.svelte';
  import { Field, FormDialog } from '@/parts';
  import access from '@text/access';
  import { about, type User } from './users';

  let { user }: { user: User } = $props();

  const t = access.password;
  const isOwn = $derived(user.user_id === session.user?.id);
  let draft = $state<{ old: string; new: string; again: string }>();

  async function save() {
    if (!draft) return;
    const [{ old, new: password, again }, name, endsSession] = [draft, user.username, isOwn];
    if (password !== again) throw new Error(t.differs);
    const body = { old_password: endsSession ? old : undefined, new_password: password };
    await api.PUT('/users/{user_id}/password', { ...about(user), body });
    // A new password ends all sessions. If no new one can be had, the frame asks the user to sign in.
    if (endsSession) await session.signIn(name, password).catch(() => session.refresh());
    await tick();
    notify(t.changed);
  }
</script>

<button class="small" onclick={() => (draft = { old: '', new: '', again: '' })}>{isOwn ? t.change : t.set}</button>
{#if draft}
  <FormDialog
    title={isOwn ? t.change : t.setFor(user.username)}
    submit={isOwn ? t.change : t.set}
    action={save}
    onclose={() => (draft = undefined)}
  >
    <p>{isOwn ? t.endsOwn : t.endsTheirs}</p>
    {#if isOwn}<Field
        label={t.current}
        field="old"
        bind:value={draft.old}
        type="password"
        autocomplete="current-password"
        required
      />{/if}
    <Field
      label={t.new}
      hint={t.rules}
      field="new"
      bind:value={draft.new}
      type="password"
      autocomplete="new-password"
      required
    />
    <Field
      label={t.again}
      field="again"
      bind:value={draft.again}
      type="password"
      autocomplete="new-password"
      required
    />
  </FormDialog>
{/if}
