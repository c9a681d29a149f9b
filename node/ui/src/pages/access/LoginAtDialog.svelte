<!-- Chooses the sites where a user may sign in. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { withListChanges } from '@/frame/changes';
  import { notify } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { Check, FormDialog, Load, Notice } from '@/parts';
  import t from '@text/access';
  import common from '@text/frame';
  import { about, type User } from './users';

  let { user, onclose }: { user: User; onclose: () => void } = $props();

  // svelte-ignore state_referenced_locally (the form starts from it)
  const initial = user.login_at;
  let chosen = $state(initial);
  const choices = resource(async () => {
    const sites = (await body(api.GET('/mesh/sites'))).sites.filter(({ standing }) => standing !== 'ended');
    const labels = sites.flatMap((site) => Object.entries(site.labels).map((label) => label.join('=')));
    return [...new Set([...labels.sort(), ...sites.map(({ site }) => site).sort(), ...user.login_at])];
  });

  function set(choice: string, isOn: boolean) {
    chosen = isOn ? [...chosen, choice] : chosen.filter((other) => other !== choice);
  }

  async function save() {
    const present = await body(api.GET('/users/{user_id}', about(user)));
    const login_at = withListChanges(present.login_at, initial, chosen);
    await api.PUT('/mesh/users/{user_id}/login_at', { ...about(user), body: { login_at } });
    notify(t.saved);
  }
</script>

<FormDialog title={t.users.whereSignsIn(user.username)} submit={common.save} action={save} {onclose}>
  <p>{t.users.sitesHint}</p>
  <Load from={choices}>
    {#snippet children(all)}
      <fieldset class="stack tight">
        <legend>{t.users.sites}</legend>
        {#each all as choice (choice)}
          <Check
            label={choice.includes('=') ? t.users.labelled(choice) : choice}
            bind:checked={() => chosen.includes(choice), (isOn) => set(choice, isOn)}
          />
        {/each}
      </fieldset>
    {/snippet}
  </Load>
  <Notice tone="info">{t.users.sitesWarning}</Notice>
</FormDialog>
