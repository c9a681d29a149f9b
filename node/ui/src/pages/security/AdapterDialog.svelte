<!-- Adds a scanner, or changes one. Its secret is kept at the site that the address names. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { api, type Api } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { address } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Check, Field, FormDialog, Select } from '@/parts';
  import common from '@text/frame';
  import words from '@text/security';
  import { there } from '../operations/site';
  import { changedFields, optionsOf } from './security';

  let { scanner, onclose }: { scanner?: Api['ScannerRegistration']; onclose: () => void } = $props();

  const t = words.scanners;
  const old = untrack(() => scanner);
  const initial = {
    name: old?.name ?? '',
    description: old?.description ?? '',
    url: old?.url ?? '',
    auth: old?.auth ?? '',
    site: old?.site ?? '',
    skip_certVerify: old?.skip_certVerify ?? false,
    disabled: old?.disabled ?? false,
    is_default: old?.is_default ?? false,
  };
  const form = $state({ ...initial });
  let secret = $state('');
  // The node drops a secret when the address changes.
  const isKept = $derived(!!old?.access_credential && form.url === old.url && form.auth === old.auth);

  /** Set once the scanner exists, in case its secret is refused and the form is sent again. */
  let id = old?.uuid;

  async function save() {
    const params = () => ({ path: { registration_id: id! } });
    if (id === undefined) {
      const { response } = await api.POST('/scanners', { body: form });
      id = response.headers.get('Location')!.split('/').pop()!;
    } else {
      await api.PUT('/scanners/{registration_id}', { params: params(), body: changedFields(initial, form) });
    }
    // A site that is no authority takes a secret only in a request of its own.
    if (form.auth && secret) {
      await api.PUT('/scanners/{registration_id}', {
        params: params(),
        body: { access_credential: secret },
        ...there(),
      });
    }
    notify(words.saved(form.name));
  }
</script>

<FormDialog title={old ? words.edit(old.name) : t.create} submit={common.save} action={save} {onclose}>
  <Field label={words.name} required field="name" bind:value={form.name} />
  <Field label={t.address} hint={t.addressHint} required field="url" bind:value={form.url} />
  <Field label={words.description} field="description" bind:value={form.description} />
  <Select label={t.auth} options={optionsOf(t.auths)} bind:value={form.auth} />
  {#if form.auth}
    <Field
      label={form.auth === 'Basic' ? t.basic : t.credential}
      hint={isKept ? t.kept : t.keptAt(address.value('site') || session.info?.site || '')}
      type="password"
      autocomplete="new-password"
      required={!old}
      bind:value={secret}
    />
  {/if}
  <Field label={t.site} hint={t.siteHint} field="site" bind:value={form.site} />
  <Check label={t.makeDefault} bind:checked={form.is_default} />
  <Check label={t.insecure} bind:checked={form.skip_certVerify} />
  <Check label={t.disabled} bind:checked={form.disabled} />
</FormDialog>
