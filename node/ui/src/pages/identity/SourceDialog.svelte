<!-- Adds a directory, a provider or a workload trust, or changes one. A secret is kept at the site that the address names. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { allPages, api, body } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { address } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Check, Command, Field, FormDialog, Select } from '@/parts';
  import common from '@text/frame';
  import t from '@text/identity';
  import { changedFields, optionsOf } from '../security/security';
  import {
    changeSource,
    createSource,
    FORMS,
    type Change,
    type Input,
    type Source,
    type SourceForm,
    type SourceKind,
  } from './sources';

  interface Props {
    kind: SourceKind;
    given?: Source;
    onsaved?: (id: number) => void;
    onclose: () => void;
  }
  let { kind, given, onsaved, onclose }: Props = $props();

  const [old, spec, words] = untrack(() => [given, FORMS[kind] as SourceForm, t[kind]] as const);
  const labels: Record<string, string[]> = words.fields;
  const inputs = Object.entries({ ...spec.main, ...spec.more }) as [string, Input][];
  const secretKey = inputs.find(([, input]) => input === 'secret')?.[0];
  const stored: Record<string, unknown> = { ...spec.defaults, ...old };

  const form = $state<Record<string, string | boolean>>({});
  for (const [key, input] of inputs.filter(([key]) => key !== secretKey)) {
    form[key] = input === 'switch' ? !!stored[key] : [stored[key] ?? ''].flat().join('\n');
  }
  let secret = $state('');

  function values(): Change {
    const read = ([key, value]: [string, string | boolean]) => {
      if (typeof value === 'boolean') return [key, value];
      const isList = (spec.main[key] ?? spec.more[key]) === 'list';
      return [key, isList ? value.split('\n').flatMap((line) => line.trim() || []) : value.trim()];
    };
    return Object.fromEntries(Object.entries(form).map(read));
  }

  const initial = values();
  const change = $derived(changedFields(initial, values()) as Change);
  const site = $derived(address.value('site'));
  const hasSecret = !!secretKey && !!stored[secretKey];
  const losesSecret = $derived(hasSecret && !!spec.secretFollows?.some((key) => key in change));
  const needsSecret = $derived(kind === 'ldap' ? !!form.bind_dn : !form.public_client);
  const secretHint = $derived(
    losesSecret ? t.secretAgain : hasSecret ? t.secretKept : t.secretAt(site || session.info?.site || ''),
  );

  // The node sends browsers back to its public URL, which need not be the one in the address bar.
  const system = resource(() => body(api.GET('/systeminfo')), { immutable: true });
  const origin = $derived(system.data?.external_url ?? location.origin);
  // A new provider gets a redirect URI of its own if another has the plain one.
  const providers = resource(async () =>
    kind === 'oidc' && !old ? allPages((query) => api.GET('/identity/providers', { params: { query } })) : [],
  );
  const hasOwnUri = $derived(old ? !!stored.own_redirect_uri : !!providers.data?.some((it) => !it.own_redirect_uri));

  /** Set once the source exists, in case its secret is refused and the form is sent again. */
  let id = old?.id;

  async function save() {
    if (id === undefined) id = await createSource(kind, change);
    else if (Object.keys(change).length) await changeSource(kind, id, change);
    // A site that is no authority takes a secret only in a request of its own.
    if (secretKey && secret) await changeSource(kind, id, { [secretKey]: secret }, site);
    notify(t.saved(String(form.name)));
    onsaved?.(id);
  }
</script>

{#snippet fields(part: SourceForm['main'])}
  {#each Object.entries(part) as [key, input] (key)}
    {const [label, hint] = $derived(labels[key])}
    {#if input === 'switch'}
      <Check {label} {hint} bind:checked={() => !!form[key], (isOn) => (form[key] = isOn)} />
    {:else if input === 'scope'}
      <Select {label} options={optionsOf(t.scopes)} bind:value={form[key]} />
    {:else if input === 'secret'}
      <Field
        {label}
        hint={hint && !site && !session.info?.authority ? hint : secretHint}
        field={key}
        type="password"
        autocomplete="new-password"
        required={needsSecret && (!old || losesSecret)}
        bind:value={secret}
      />
    {:else}
      <Field
        {label}
        {hint}
        field={key}
        rows={input === 'text' ? undefined : 2}
        required={spec.required.includes(key)}
        bind:value={() => String(form[key]), (text) => (form[key] = text)}
      />
    {/if}
  {/each}
{/snippet}

<FormDialog title={old ? t.edit(old.name) : words.create} submit={common.save} action={save} {onclose}>
  {@render fields(spec.main)}
  {#if kind === 'oidc'}
    <Command label={t.oidc.callback} text="{origin}/c/oidc/callback{hasOwnUri ? `/${form.name}` : ''}" />
    {#if form.logout}<Command label={t.oidc.afterLogout} text="{origin}/ui/" />{/if}
  {/if}
  <details>
    <summary>{t.more}</summary>
    <div class="stack">{@render fields(spec.more)}</div>
  </details>
</FormDialog>

<style>
  details > div {
    margin-top: 0.5rem;
  }
</style>
