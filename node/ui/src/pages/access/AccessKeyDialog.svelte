<!-- The form for a new access key. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { Field, FormDialog, Select } from '@/parts';
  import access from '@text/access';
  import common from '@text/frame';
  import t from '@text/keys';
  import { optionsOf } from '../security/security';

  let { create, onclose }: { create: (key: Api['AccessKeyReq']) => Promise<void>; onclose: () => void } = $props();

  const form = $state({ name: '', access: 'push', projects: '', days: 90 });
  const canBeLimited = $derived(form.access !== 'api');

  const save = () =>
    create({
      name: form.name.trim(),
      access: form.access,
      projects: (canBeLimited && form.projects.match(/[^\s,]+/g)) || [],
      expires_in: `${form.days}d`,
    });
</script>

<FormDialog title={t.create} submit={common.create} action={save} {onclose}>
  <Field label={access.name} hint={t.nameHint} required field="name" bind:value={form.name} />
  <Select label={t.access} hint={t.accessHint} options={optionsOf(t.levels)} bind:value={form.access} />
  {#if canBeLimited}<Field label={t.projects} hint={t.projectsHint} field="projects" bind:value={form.projects} />{/if}
  <Field
    label={t.days}
    hint={t.daysHint}
    type="number"
    min={1}
    max={366}
    required
    field="expires_in"
    bind:value={form.days}
  />
</FormDialog>
