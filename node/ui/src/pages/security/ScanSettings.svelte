<!-- What a project scans by itself, and with which scanner. -->
<script lang="ts">
  import { allPages, api, body, type Api } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import type { May } from '@/frame/rights.svelte';
  import { Card, Check, Form, Select } from '@/parts';
  import words from '@text/security';
  import { edits } from '../projects/edits.svelte';
  import { isCache, projectPath } from '../projects/project';

  let { project, may }: { project: Api['Project']; may: May } = $props();

  const t = words.settings;
  const SCANNER = '/projects/{project_name_or_id}/scanner';
  const name = $derived(project.name);
  // Nothing can be attached to the images of a cache.
  const offered = $derived(isCache(project) ? (['auto_scan'] as const) : (Object.keys(t.switches) as Switch[]));
  type Switch = keyof typeof t.switches;

  const scanners = resource(
    async () => {
      if (!may('scanner', 'create')) return null;
      const params = projectPath(name);
      const [used, all] = await Promise.all([
        body(api.GET(SCANNER, { params })),
        allPages((query) => api.GET(`${SCANNER}/candidates`, { params: { ...params, query } })),
      ]);
      return { chosen: used.is_default ? '' : (used.uuid ?? ''), all };
    },
    { topics: ['access'] },
  );

  const isOn = (key: Switch) => project.metadata?.[key] === 'true';
  const form = edits(() => ({
    auto_scan: isOn('auto_scan'),
    auto_sbom_generation: isOn('auto_sbom_generation'),
    publish_verdicts: isOn('publish_verdicts'),
    uuid: scanners.data?.chosen ?? '',
  }));

  async function save() {
    const { uuid, ...switches } = form.changed;
    const params = projectPath(name);
    const metadata = Object.fromEntries(Object.entries(switches).map(([key, isOn]) => [key, String(isOn)]));
    if (Object.keys(metadata).length) await api.PUT('/projects/{project_name_or_id}', { params, body: { metadata } });
    if (uuid !== undefined) await api.PUT(SCANNER, { params, body: { uuid } });
    notify(t.saved);
  }
</script>

<Card title={t.title}>
  <Form submit={t.save} action={save}>
    {#each offered as key (key)}
      <Check label={t.switches[key][0]} hint={t.switches[key][1]} bind:checked={form.fields[key]} />
    {/each}
    {#if scanners.data?.all.some(({ built_in }) => !built_in)}
      <Select
        label={t.scanner}
        options={[
          { value: '', label: t.defaultScanner },
          ...scanners.data.all.map(({ uuid, name }) => ({ value: uuid, label: name })),
        ]}
        bind:value={form.fields.uuid}
      />
    {/if}
  </Form>
</Card>
