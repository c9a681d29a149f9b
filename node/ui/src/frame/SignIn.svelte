<!-- The sign-in form. It stands in place of the page that needs it, so the address stays. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { Card, Command, Field, Form, Notice } from '@/parts';
  import t from '@text/frame';
  import { resource } from './resource.svelte';
  import { changedLink, link } from './router.svelte';
  import { session } from './session.svelte';

  let name = $state('');
  let password = $state('');

  const providers = resource(() => body(api.GET('/identity/login-providers')), { topics: ['access'] });
  const back = $derived(new URLSearchParams({ redirect_url: changedLink({}) }));
</script>

<svelte:head><title>{t.signInTo}</title></svelte:head>

<div class="stack sign-in">
  <Card>
    <h1>{t.signInTo}</h1>
    {#if session.expired}<Notice tone="info">{t.sessionEnded}</Notice>{/if}
    {#if !isSecureContext}<Notice tone="warning">{t.unencrypted}</Notice>{/if}
    {#if providers.data?.length}
      {#each providers.data as { name, label, login_url } (name)}
        <a class="button primary" href="{login_url}&{back}">{t.signInWith(label)}</a>
      {/each}
      <p class="muted small">{t.orPassword}</p>
    {/if}
    <Form submit={t.signIn} action={() => session.signIn(name.trim(), password)}>
      <Field label={t.userName} bind:value={name} required autocomplete="username" />
      <Field label={t.password} bind:value={password} required type="password" autocomplete="current-password" />
    </Form>
    <details>
      <summary>{t.lostPassword}</summary>
      <div class="stack tight">
        <Command label={t.firstPassword} text="portolan user passwd admin" />
        <Command label={t.whereToSignIn} text="portolan user login-at NAME SITE" />
      </div>
    </details>
  </Card>
  <p><a href={link('/projects')} onclick={() => (session.expired = false)}>{t.browsePublic}</a></p>
</div>

<style>
  .sign-in {
    width: min(100%, 25rem);
    margin: 8vh auto 0;
  }
  .button {
    white-space: normal;
    overflow-wrap: anywhere;
  }
  p {
    text-align: center;
  }
</style>
