<!-- Saves the findings of a project as a CSV file. -->
<script lang="ts">
  import { api, body, type Api } from '@/api/client';
  import { saveFile } from '@/frame/download';
  import { Field, FormDialog } from '@/parts';
  import words from '@text/security';

  let { project }: { project: Api['Project'] } = $props();

  const t = words.exports;
  let form = $state<{ repositories: string; tags: string; cveIds: string }>();

  async function download() {
    const { id } = await body(api.POST('/export/cve', { body: { ...form, projects: [project.project_id] } }));
    // The node may still refuse the file as too large. A plain link would hide the reason.
    const params = { path: { execution_id: String(id) } };
    const file = await body(api.GET('/export/cve/download/{execution_id}', { params, parseAs: 'blob' }));
    saveFile(`findings-${project.name}.csv`, file);
  }
</script>

<button onclick={() => (form = { repositories: '', tags: '', cveIds: '' })}>{t.open}</button>

{#if form}
  <FormDialog title={t.title} submit={t.submit} action={download} onclose={() => (form = undefined)}>
    <Field label={t.repositories} hint={t.repositoriesHint} field="repositories" bind:value={form.repositories} />
    <Field label={t.tags} hint={t.tagsHint} field="tags" bind:value={form.tags} />
    <Field label={t.ids} hint={t.idsHint} field="cve_ids" bind:value={form.cveIds} />
  </FormDialog>
{/if}
