<!-- Adds a trusted signer, or changes one. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { api, type Api } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { Check, Field, FormDialog, Select } from '@/parts';
  import common from '@text/frame';
  import words from '@text/security';
  import { entry } from '../images/json';
  import { scopeOf } from '../projects/labels';
  import { changedFields, changeSigner, optionsOf } from './security';

  let { projectId, signer, onclose }: { projectId?: number; signer?: Api['TrustEntryInfo']; onclose: () => void } =
    $props();

  const t = words.signers;
  const old = untrack(() => signer);
  const initial = {
    name: old?.name ?? '',
    description: old?.description ?? '',
    material: old?.material ?? '',
    identity: old?.identity ?? '',
    issuer: old?.issuer ?? '',
    purposes: [...(old?.purposes ?? ['image'])],
  };
  const form = $state({ ...initial });
  /** Only chooses the fields. The node reads the kind from the material. */
  let kind = $state(old?.kind ?? 'key');
  const [material, materialHint] = $derived(entry(t.materials, kind) ?? t.materials.key);

  const choose = (purpose: string, isChosen: boolean) =>
    (form.purposes = [...form.purposes.filter((other) => other !== purpose), ...(isChosen ? [purpose] : [])]);

  async function save() {
    if (!form.purposes.length) throw new Error(t.needsPurpose);
    const identity = kind === 'key' ? '' : form.identity.trim();
    const wanted = { ...form, identity, issuer: kind === 'sigstore' ? form.issuer.trim() : '' };
    if (old) await changeSigner(old, changedFields(initial, wanted));
    else await api.POST('/mesh/trust-entries', { body: { ...wanted, ...scopeOf(projectId) } });
    notify(words.saved(form.name));
  }
</script>

<FormDialog title={old ? words.edit(old.name) : t.create} submit={common.save} action={save} {onclose}>
  <Field label={words.name} hint={words.nameHint} required maxlength={64} field="name" bind:value={form.name} />
  <Field label={words.description} maxlength={1024} field="description" bind:value={form.description} />
  <Select label={t.kind} options={optionsOf(t.kinds)} bind:value={kind} />
  {#if kind === 'sigstore'}
    <Field label={t.identity} hint={t.identityHint} required field="identity" bind:value={form.identity} />
    <Field label={t.issuer} hint={t.issuerHint} required field="issuer" bind:value={form.issuer} />
  {:else if kind === 'x509'}
    <Field label={t.subject} hint={t.subjectHint} field="identity" bind:value={form.identity} />
  {/if}
  <Field
    label={material}
    hint={materialHint}
    rows={5}
    required={kind !== 'sigstore'}
    field="material"
    bind:value={form.material}
  />
  <fieldset class="stack tight">
    <legend>{t.purpose}</legend>
    {#each optionsOf(t.purposes) as { value, label } (value)}
      <Check {label} bind:checked={() => form.purposes.includes(value), (isChosen) => choose(value, isChosen)} />
    {/each}
  </fieldset>
</FormDialog>
