<!-- The name, address and comment of a user, as a form. -->
<script lang="ts">
  import { api } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { Card, Field, Form } from '@/parts';
  import t from '@text/access';
  import common from '@text/frame';
  import { about, isBuiltIn, type User } from './users';

  let { user }: { user: User } = $props();

  // What was typed stays when the user is loaded again.
  let typed = $state<Partial<User>>({});
  const { realname, email, comment } = $derived({ ...user, ...typed });

  async function save() {
    await api.PUT('/users/{user_id}', { ...about(user), body: { realname, email, comment } });
    notify(t.saved);
  }
</script>

<Card title={t.users.profile} lead={user.identity ? t.users.profileFrom(user.identity.source) : undefined}>
  <Form submit={common.save} action={save}>
    <Field label={t.users.fullName} required bind:value={() => realname, (text) => (typed.realname = text)} />
    <Field
      label={t.users.email}
      type="email"
      required={!isBuiltIn(user)}
      bind:value={() => email, (text) => (typed.email = text)}
    />
    <Field label={t.users.comment} bind:value={() => comment, (text) => (typed.comment = text)} />
  </Form>
</Card>
