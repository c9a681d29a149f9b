<!-- The labels of a project, or without one the labels for all projects. -->
<script lang="ts">
  import { api, containing, paged, type Api } from '@/api/client';
  import { confirm } from '@/frame/feedback.svelte';
  import type { May } from '@/frame/rights.svelte';
  import { Card, Empty, Field, FormDialog, PagedTable } from '@/parts';
  import common from '@text/frame';
  import words from '@text/projects';
  import LabelBadge from './LabelBadge.svelte';
  import { colourOf, scopeOf } from './labels';
  import { changedFields } from '../security/security';

  let { project, may }: { project?: Api['Project']; may: May } = $props();

  const t = words.labels;
  const projectId = $derived(project?.project_id);
  let draft = $state<{ of?: Api['Label']; name: string; description: string; color?: string }>();

  const edit = (of?: Api['Label']) =>
    (draft = { of, name: of?.name ?? '', description: of?.description ?? '', color: of && colourOf(of) });

  async function save({ of, ...label }: NonNullable<typeof draft>) {
    if (!of) return api.POST('/labels', { body: { ...label, ...scopeOf(projectId) } });
    const params = { path: { label_id: String(of.id) } };
    const changed = changedFields<typeof label>(
      { name: of.name, description: of.description, color: colourOf(of) },
      label,
    );
    // Harbor's route needs the name in every request.
    const { data: present } = await api.GET('/labels/{label_id}', { params });
    return api.PUT('/labels/{label_id}', { params, body: { name: present!.name, ...changed } });
  }

  const remove = ({ id, name }: Api['Label']) =>
    confirm({
      title: t.remove(name),
      text: t.removeText,
      submit: common.delete,
      action: () => api.DELETE('/labels/{label_id}', { params: { path: { label_id: String(id) } } }),
    });
</script>

<Card title={project && t.title} lead={t.projectLead}>
  <PagedTable
    label={t.title}
    search={t.search}
    sort="name"
    columns={[{ label: words.name, sort: 'name' }, t.description, { label: common.actions, end: true, hidden: true }]}
    load={(query, search) =>
      paged(
        api.GET('/labels', { params: { query: { ...query, ...scopeOf(projectId), q: containing('name', search) } } }),
      )}
    fresh={{ topics: ['access'] }}
  >
    {#snippet tools()}
      {#if may('label', 'create')}<button class="primary" onclick={() => edit()}>{t.create}</button>{/if}
    {/snippet}
    {#snippet row(label)}
      <td><LabelBadge {label} /></td>
      <td>{label.description}</td>
      <td class="end">
        <div class="row">
          {#if may('label', 'update')}
            <button class="small" aria-label={t.edit(label.name)} onclick={() => edit(label)}>{common.edit}</button>
          {/if}
          {#if may('label', 'delete')}
            <button class="small" aria-label={t.remove(label.name)} onclick={() => remove(label)}>
              {common.delete}
            </button>
          {/if}
        </div>
      </td>
    {/snippet}
    {#snippet empty()}<Empty text={t.none} />{/snippet}
  </PagedTable>
</Card>

{#if draft}
  <FormDialog
    title={draft.of ? t.edit(draft.of.name) : t.create}
    submit={draft.of ? common.save : common.create}
    action={() => save(draft!)}
    onclose={() => (draft = undefined)}
  >
    <Field label={words.name} required maxlength={128} field="name" bind:value={draft.name} />
    <Field label={t.description} maxlength={1024} field="description" bind:value={draft.description} />
    <Field label={t.colour} type="color" field="color" bind:value={draft.color} />
  </FormDialog>
{/if}
