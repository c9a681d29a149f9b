<!-- Creates or changes a webhook. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { api, type Api } from '@/api/client';
  import { session } from '@/frame/session.svelte';
  import { Check, Field, FormDialog, Select } from '@/parts';
  import common from '@text/frame';
  import t from '@text/webhooks';
  import { changedFields } from '../security/security';

  let { project, of, onclose }: { project: string; of?: Api['WebhookPolicy']; onclose: () => void } = $props();

  const was = untrack(() => of);
  const draft = $state({
    name: was?.name ?? '',
    url: was?.url ?? '',
    description: was?.description ?? '',
    format: was?.format ?? 'default',
    site: was?.site ?? '',
    insecure: was?.insecure ?? false,
    enabled: was?.enabled ?? true,
  });
  const secrets = $state({ auth_header: was?.auth_header ?? '', signing_secret: was?.signing_secret ?? '' });
  const chosen = was?.event_types ?? ['PUSH_ARTIFACT'];
  const isOffered = (type: string) => session.isAdmin || !type.startsWith('PROBLEM_') || chosen.includes(type);
  const types = $state(
    Object.keys(t.types)
      .filter(isOffered)
      .map((type) => ({ type, on: chosen.includes(type) })),
  );

  function request() {
    // A secret that is not there and stays empty is left out, so that a site which is no authority can forward the change.
    const sent = (key: keyof typeof secrets) => (secrets[key] || was?.[key] ? secrets[key] : undefined);
    return {
      ...draft,
      auth_header: sent('auth_header'),
      signing_secret: sent('signing_secret'),
      event_types: types.filter(({ on }) => on).map(({ type }) => type),
    };
  }
  const initial = untrack(request);

  async function save() {
    const body = was ? changedFields(initial, request()) : request();
    const path = { project_name_or_id: project };
    if (was) {
      const params = { path: { ...path, webhook_policy_id: String(was.id) } };
      await api.PUT('/projects/{project_name_or_id}/webhook/policies/{webhook_policy_id}', { params, body });
    } else await api.POST('/projects/{project_name_or_id}/webhook/policies', { params: { path }, body });
  }
</script>

<FormDialog
  title={was ? t.edit(was.name) : t.create}
  submit={was ? common.save : common.create}
  action={save}
  {onclose}
>
  <Field label={t.name} required maxlength={128} field="name" bind:value={draft.name} />
  <Field label={t.url} hint={t.urlHint} type="url" required maxlength={2048} field="url" bind:value={draft.url} />
  <Select
    label={t.format}
    options={Object.entries(t.formats).map(([value, label]) => ({ value, label }))}
    bind:value={draft.format}
  />
  <fieldset>
    <legend>{t.events}</legend>
    <div class="types">
      {#each types as entry (entry.type)}<Check
          label={t.types[entry.type] ?? entry.type}
          bind:checked={entry.on}
        />{/each}
    </div>
  </fieldset>
  <Field
    label={t.authHeader}
    hint={t.secretHint}
    type="password"
    autocomplete="new-password"
    field="auth_header"
    bind:value={secrets.auth_header}
  />
  <Field
    label={t.signingSecret}
    hint={t.signingHint}
    type="password"
    autocomplete="new-password"
    field="signing_secret"
    bind:value={secrets.signing_secret}
  />
  <Field label={t.description} maxlength={1024} field="description" bind:value={draft.description} />
  <Field label={t.site} hint={t.siteHint} maxlength={128} field="site" bind:value={draft.site} />
  <Check label={t.insecure} bind:checked={draft.insecure} />
  <Check label={t.enabled} bind:checked={draft.enabled} />
</FormDialog>

<style>
  .types {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(12rem, 1fr));
    gap: 0.35rem 1rem;
  }
</style>
