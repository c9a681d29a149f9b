<!-- Where the built-in scanner of every site gets its database. -->
<script lang="ts">
  import { api, type Api } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { Field, Form } from '@/parts';
  import words from '@text/security';
  import { edits } from '../projects/edits.svelte';

  let { stored }: { stored: Api['ConfigurationsResponse'] } = $props();

  const t = words.scanners;
  const form = edits(() => ({
    scanner_database: stored.scanner_database.value,
    scanner_java_database: stored.scanner_java_database.value,
  }));

  async function save() {
    await api.PUT('/configurations', { body: form.changed });
    notify(t.databaseSaved);
  }
</script>

<Form submit={t.saveDatabase} action={save}>
  <Field
    label={t.databaseField}
    hint={t.databaseHint}
    field="scanner_database"
    bind:value={form.fields.scanner_database}
  />
  <Field
    label={t.javaField}
    hint={t.javaHint}
    field="scanner_java_database"
    bind:value={form.fields.scanner_java_database}
  />
</Form>
