<!-- The settings of a project, and its deletion. -->
<script lang="ts">
  import { api, body, type Api } from '@/api/client';
  import { confirm, notify } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import type { May } from '@/frame/rights.svelte';
  import { go, link } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Card, Check, Field, Form } from '@/parts';
  import common from '@text/frame';
  import t from '@text/projects';
  import QuotaField from '../access/QuotaField.svelte';
  import { restoreProject } from '../images/restore';
  import ScanSettings from '../security/ScanSettings.svelte';
  import CacheSettings from './CacheSettings.svelte';
  import { edits } from './edits.svelte';
  import { isCache, isPublic, projectPath } from './project';

  let { project, limit, may }: { project: Api['Project']; limit: number; may: May } = $props();

  const form = edits(() => ({
    isPublic: isPublic(project),
    home: project.metadata?.tag_home ?? '',
    fallsBack: project.metadata?.tag_fallback !== 'false',
    completes: project.metadata?.complete_pulls !== 'false',
    copies: Number(project.metadata?.push_copies || 1),
    regions: Number(project.metadata?.push_regions || 1),
    quota: limit,
  }));
  const mesh = resource(async () => (session.isAdmin ? body(api.GET('/mesh/sites')) : null));
  const sites = $derived(mesh.data?.sites.filter(({ standing }) => standing !== 'ended').map(({ site }) => site));

  async function save() {
    const { isPublic, home, fallsBack, completes, copies, regions, quota } = form.changed;
    if ([isPublic, home, fallsBack, completes, copies, regions].some((value) => value !== undefined)) {
      const switches = { tag_fallback: fallsBack?.toString(), complete_pulls: completes?.toString() };
      const change = {
        public: isPublic,
        metadata: {
          tag_home: home?.trim(),
          push_copies: copies?.toString(),
          push_regions: regions?.toString(),
          ...switches,
        },
      };
      await api.PUT('/projects/{project_name_or_id}', { params: projectPath(project.name), body: change });
    }
    if (quota !== undefined) {
      const query = { reference: 'project', reference_id: String(project.project_id) };
      const [{ id }] = await body(api.GET('/quotas', { params: { query } }));
      await api.PUT('/quotas/{id}', { params: { path: { id: String(id) } }, body: { hard: { storage: quota } } });
    }
    form.reset();
    notify(t.settings.saved);
  }

  const mustBeEmptied = $derived(!session.isAdmin && project.repo_count > 0);
  const consequence = $derived(project.repo_count ? t.remove.withContent(project.repo_count) : t.remove.empty);

  function remove() {
    const { name, repo_count } = project;
    confirm({
      title: t.remove.question(name),
      text: consequence,
      submit: t.remove.open,
      typed: repo_count ? name : undefined,
      async action() {
        // The node refuses the second form if an image has arrived since the question.
        if (repo_count) await api.DELETE('/mesh/projects/{project_name}', { params: { path: { project_name: name } } });
        else await api.DELETE('/projects/{project_name_or_id}', { params: projectPath(name) });
        go(link('/projects'));
        notify(t.remove.done(name), session.isAdmin ? () => restoreProject(name) : undefined);
      },
    });
  }
</script>

<div class="columns">
  <div class="stack general">
    <Card title={t.settings.general}>
      <Form submit={common.save} action={save}>
        <Check
          label={t.isPublic}
          hint={isCache(project) ? t.publicCacheHint : t.isPublicHint}
          bind:checked={form.fields.isPublic}
        />
        <Check label={t.settings.fallsBack} hint={t.settings.fallsBackHint} bind:checked={form.fields.fallsBack} />
        <Check label={t.settings.completes} hint={t.settings.completesHint} bind:checked={form.fields.completes} />
        {#if session.isAdmin}
          {#key limit}<QuotaField label={t.quota} bind:limit={form.fields.quota} />{/key}
        {/if}
        {#if !isCache(project)}
          <Field
            label={t.settings.copies}
            hint={t.settings.copiesHint}
            type="number"
            min={1}
            max={8}
            required
            field="copies"
            bind:value={form.fields.copies}
          />
          <Field
            label={t.settings.regions}
            hint={t.settings.regionsHint}
            type="number"
            min={1}
            max={8}
            required
            field="regions"
            bind:value={form.fields.regions}
          />
          <Field
            label={t.settings.tagHome}
            hint={t.settings.tagHomeHint}
            suggestions={sites}
            field="tag_home"
            bind:value={form.fields.home}
          />
        {/if}
      </Form>
    </Card>
    <ScanSettings {project} {may} />
    {#if may('project', 'delete')}
      <Card title={t.remove.title}>
        <p class="muted">{mustBeEmptied ? t.remove.notEmpty : consequence}</p>
        <div><button class="danger" disabled={mustBeEmptied} onclick={remove}>{t.remove.open}</button></div>
      </Card>
    {/if}
  </div>
  {#if isCache(project)}<CacheSettings {project} />{/if}
</div>

<style>
  .general {
    max-width: 44rem;
  }
</style>
