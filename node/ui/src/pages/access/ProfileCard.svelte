<!-- The name, address and comment of a user, as a form. An identity source owns the first two of its people. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { Card, Field, Form } from '@/parts';
  import t from '@text/access';
  import common from '@text/frame';
  import { edits } from '../projects/edits.svelte';
  import { about, isBuiltIn, type User } from './users';

  let { user }: { user: User } = $props();

  const profileOf = ({ realname, email, comment }: Pick<User, 'realname' | 'email' | 'comment'>) => ({
    realname,
    email,
    comment,
  });
  const form = edits(() => profileOf(user));

  async function save() {
    // Harbor's route clears the fields that it does not get, so the untouched ones are read again.
    const present = await body(api.GET('/users/{user_id}', about(user)));
    await api.PUT('/users/{user_id}', { ...about(user), body: { ...profileOf(present), ...form.changed } });
    form.reset();
    notify(t.saved);
  }
</script>

<Card title={t.users.profile} lead={user.identity ? t.users.profileFrom(user.identity.source) : undefined}>
  <Form submit={common.save} action={save}>
    {#if user.identity}
      <dl class="facts">
        <dt>{t.users.fullName}</dt>
        <dd>{user.realname || common.none}</dd>
        <dt>{t.users.email}</dt>
        <dd>{user.email || common.none}</dd>
      </dl>
    {:else}
      <Field label={t.users.fullName} required field="realname" bind:value={form.fields.realname} />
      <Field
        label={t.users.email}
        type="email"
        required={!isBuiltIn(user)}
        field="email"
        bind:value={form.fields.email}
      />
    {/if}
    <Field label={t.users.comment} field="comment" bind:value={form.fields.comment} />
  </Form>
</Card>
