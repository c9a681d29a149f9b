<!-- Adds an upstream, or changes one. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { api, at, body, type Api } from '@/api/client';
  import { notify, warn } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { session } from '@/frame/session.svelte';
  import { Check, Field, FormDialog, Select } from '@/parts';
  import common from '@text/frame';
  import t from '@text/upstreams';
  import QuotaField from '../access/QuotaField.svelte';
  import { wordsOf } from '../mesh/labels';

  let { upstream, site, onclose }: { upstream?: Api['Registry']; site?: string; onclose: () => void } = $props();

  const KEEP_SECRET = '*****';
  const old = untrack(() => upstream);
  const initial = {
    name: old?.name ?? '',
    url: old?.url ?? '',
    description: old?.description ?? '',
    public: old?.public ?? false,
    publish_all: old?.publish_all ?? false,
    mirror_of: old?.mirror_of ?? '',
    insecure: old?.insecure ?? false,
    private_address: old?.private_address ?? false,
    ca_certificate: old?.ca_certificate ?? '',
    max_connections: old?.max_connections ?? 0,
    requests_per_minute: old?.requests_per_minute ?? 0,
    bytes_per_second: old?.bytes_per_second ?? 0,
    realms: old?.realms?.join(' ') ?? '',
    fetched_by: old?.fetched_by?.join(' ') ?? '',
  };
  const form = $state({ ...initial });
  const login = $state({ name: old?.credential?.access_key ?? '', secret: '' });
  let type = $state('docker-registry');
  let preset = $state('');

  const kinds = resource(() => body(api.GET('/replication/adapters')), { immutable: true });
  const known = resource(() => body(api.GET('/replication/adapterinfos')), { immutable: true });
  const presets = $derived(
    Object.entries(known.data ?? {}).flatMap(([type, info]) =>
      info.endpoint_pattern.endpoints.map((place) => ({ type, ...place })),
    ),
  );

  function choose(url: string) {
    const chosen = presets.find(({ value }) => value === url);
    [preset, form.url, form.name, type] = [url, url, chosen?.type ?? '', chosen?.type ?? 'docker-registry'];
  }

  async function save() {
    for (const limit of ['max_connections', 'requests_per_minute'] as const) form[limit] ??= 0;
    // Only what changed is sent: the node drops a stored login when the address or the trust changes.
    const isChanged = ([key, value]: [string, unknown]) => value !== initial[key as keyof typeof initial];
    const { realms, fetched_by, ...changed }: Partial<typeof form> = Object.fromEntries(
      Object.entries(form).filter(isChanged),
    );
    const list = (text?: string) => (text === undefined ? undefined : wordsOf(text));
    const change = { ...changed, realms: list(realms), fetched_by: list(fetched_by) };
    const isNewLogin = !!login.secret || login.name !== (old?.credential?.access_key ?? '');
    let id = old ? String(old.id) : created;
    if (id === undefined) {
      const { response } = await api.POST('/registries', { body: { ...change, type } });
      id = created = response.headers.get('Location')!.split('/').pop()!;
    } else if (Object.values(change).some((value) => value !== undefined)) {
      await api.PUT('/registries/{id}', { params: { path: { id } }, body: change });
    }
    // A site that is no authority takes a login only in a request of its own.
    if (isNewLogin) {
      const credential = {
        type: 'basic',
        access_key: login.name,
        access_secret: login.secret || (old?.credential ? KEEP_SECRET : ''),
      };
      await api.PUT('/registries/{id}', { params: { path: { id } }, body: { credential }, ...at(site) });
    }
    const stored = await body(api.GET('/registries/{id}', { params: { path: { id } }, ...at(site) })).catch(
      () => undefined,
    );
    if (login.name && stored && !stored.credential?.access_key) warn(t.loginDropped(form.name));
    else notify(t.saved(form.name));
  }

  /** Set once the upstream exists, in case its login is refused and the form is sent again. */
  let created: string | undefined;
</script>

<FormDialog title={old ? t.editTitle(old.name) : t.add} submit={common.save} action={save} {onclose}>
  {#if !old}
    <Select
      label={t.registry}
      options={[{ value: '', label: t.other }, ...presets.map(({ key, value }) => ({ value, label: key }))]}
      bind:value={() => preset, choose}
    />
  {/if}
  <Field label={t.name} field="name" bind:value={form.name} required />
  <Field label={t.address} hint={t.addressHint} field="url" bind:value={form.url} required />
  <Field label={t.description} field="description" bind:value={form.description} />
  <Field
    label={t.login}
    hint={t.loginHint(site || session.info?.site || '')}
    field="access_key"
    bind:value={login.name}
  />
  {#if login.name}
    <Field
      label={t.secret}
      hint={old?.credential ? t.secretKept : undefined}
      type="password"
      autocomplete="new-password"
      field="access_secret"
      bind:value={login.secret}
    />
  {/if}
  <Check label={t.mirror} hint={t.mirrorHint} bind:checked={form.public} />
  <Check label={t.publishAll} hint={t.publishAllHint} bind:checked={form.publish_all} />
  <Field label={t.fetchedBy} hint={t.fetchedByHint} field="fetched_by" bind:value={form.fetched_by} />
  <details>
    <summary>{t.more}</summary>
    <div class="stack">
      {#if !old}<Select
          label={t.kind}
          options={(kinds.data ?? [type]).map((value) => ({ value, label: value }))}
          bind:value={type}
        />{/if}
      <Field
        label={t.connections}
        hint={t.zeroHint}
        type="number"
        min="0"
        field="max_connections"
        bind:value={form.max_connections}
      />
      <Field
        label={t.perMinute}
        hint={t.zeroHint}
        type="number"
        min="0"
        field="requests_per_minute"
        bind:value={form.requests_per_minute}
      />
      <QuotaField
        label={t.perSecond}
        units={['KiB', 'MiB', 'GiB']}
        bind:limit={() => form.bytes_per_second || -1, (limit) => (form.bytes_per_second = Math.max(limit, 0))}
      />
      <Field label={t.mirrorOf} hint={t.mirrorOfHint} field="mirror_of" bind:value={form.mirror_of} />
      <Field label={t.realms} field="realms" bind:value={form.realms} />
      <Field label={t.certificates} rows={3} field="ca_certificate certificates" bind:value={form.ca_certificate} />
      <Check label={t.insecure} bind:checked={form.insecure} />
      <Check label={t.privateAddress} bind:checked={form.private_address} />
    </div>
  </details>
</FormDialog>
