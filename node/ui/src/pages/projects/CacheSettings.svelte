<!-- How a project caches its upstreams. -->
<script lang="ts">
  import { api, type Api } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { session } from '@/frame/session.svelte';
  import { Card, Check, Field, Form, Select } from '@/parts';
  import words from '@text/projects';
  import { edits } from './edits.svelte';
  import { projectPath } from './project';

  let { project }: { project: Api['Project'] } = $props();

  const t = words.settings;
  type Key = keyof typeof t.fields;
  const KEYS = Object.keys(t.fields) as Key[];

  const saved = $derived(project.metadata ?? {});
  const texts = edits(() => Object.fromEntries(KEYS.map((key) => [key, saved[key] ?? ''])) as Record<Key, string>);
  const form = edits(() => {
    const [freshness, ttl = '10m'] = (saved.proxy_cache_freshness ?? '').split('=');
    const keepsDeleted = saved.proxy_cache_local_on_not_found === 'true';
    return { upstreams: project.registries?.join(', ') ?? '', freshness, ttl, keepsDeleted };
  });

  async function save() {
    const { upstreams, freshness, ttl, keepsDeleted } = form.changed;
    const changes = Object.entries(texts.changed).map(([key, value]) => [key, value.trim()]);
    if (freshness !== undefined || ttl !== undefined) {
      const { freshness, ttl } = form.fields;
      changes.push(['proxy_cache_freshness', freshness === 'ttl' ? `ttl=${ttl.trim()}` : freshness]);
    }
    if (keepsDeleted !== undefined) changes.push(['proxy_cache_local_on_not_found', String(keepsDeleted)]);

    const params = projectPath(project.name);
    const metadata = Object.fromEntries(changes.filter(([, value]) => value));
    const registries = upstreams?.split(',').map((name) => name.trim());
    await api.PUT('/projects/{project_name_or_id}', { params, body: { metadata, registries } });
    for (const [meta_name] of changes.filter(([, value]) => !value)) {
      const path = { ...params.path, meta_name };
      await api.DELETE('/projects/{project_name_or_id}/metadatas/{meta_name}', { params: { path } });
    }
    form.reset();
    texts.reset();
    notify(t.saved);
  }
</script>

<Card title={t.cache}>
  <Form submit={t.saveCache} action={save}>
    {#if session.isAdmin}
      <Field
        label={t.upstreams}
        hint={t.upstreamsHint}
        required
        field="registries"
        bind:value={form.fields.upstreams}
      />
    {/if}
    <Select
      label={t.freshness}
      options={Object.entries(t.freshnesses).map(([value, label]) => ({ value, label }))}
      bind:value={form.fields.freshness}
    />
    {#if form.fields.freshness === 'ttl'}
      <Field label={t.ttl} hint={t.ttlHint} required field="proxy_cache_freshness" bind:value={form.fields.ttl} />
    {/if}
    {#each KEYS as key (key)}
      {const isRegex = $derived(key === 'proxy_cache_filter_pattern' && saved.proxy_cache_filter_kind === 'regex')}
      <Field
        label={t.fields[key][0]}
        hint={isRegex ? t.regexHint : t.fields[key][1]}
        field={key}
        bind:value={texts.fields[key]}
      />
    {/each}
    <Check label={t.keepDeleted} bind:checked={form.fields.keepsDeleted} />
  </Form>
</Card>
