<!-- Deleted projects, to restore or to give up. -->
<script lang="ts">
  import { api, type Api } from '@/api/client';
  import { attempt, confirm, notify } from '@/frame/feedback.svelte';
  import { Card, Empty, LocalTable, Status, Time } from '@/parts';
  import common from '@text/frame';
  import words from '@text/images';
  import { siteName } from './image';
  import { restoreProject } from './restore';

  let { projects }: { projects: Api['DeletedProject'][] } = $props();

  const t = words.deleted;

  const restore = ({ name, id }: Api['DeletedProject']) => attempt(async () => notify(await restoreProject(name, id)));

  const discard = ({ name, id }: Api['DeletedProject']) =>
    confirm({
      title: t.discardNamed(name),
      text: t.discardText,
      submit: t.discard,
      action: () =>
        api.POST('/mesh/projects/{project_name}/discard', { params: { path: { project_name: name }, query: { id } } }),
    });
</script>

<Card title={t.projects}>
  <LocalTable
    label={t.projects}
    name="projects"
    columns={[t.project, t.deleted, t.note, { label: common.actions, end: true, hidden: true }]}
    rows={projects}
    key={({ id }) => id}
  >
    {#snippet row(project)}
      <td>{project.name}</td>
      <td>
        {#each project.deleted as change, index (index)}
          <Time at={change.at} />
          <div class="muted small">{t.who(change.actor, siteName(change))}</div>
        {/each}
      </td>
      <td>
        {#if project.unseen}<Status tone="warning" wraps>{t.unseen}</Status>{/if}
        {#each project.pushes as { image, pushed }, index (index)}
          <div class="small"><code>{image}</code> <span class="muted">{t.who(pushed.actor, pushed.site)}</span></div>
        {/each}
        {#if project.name_taken}<div class="muted">{t.nameTaken}</div>{/if}
      </td>
      <td class="end">
        <div class="row">
          {#if !project.name_taken}
            <button class="small" aria-label={words.restoreNamed(project.name)} onclick={() => restore(project)}>
              {words.restore}
            </button>
          {/if}
          {#if project.unseen}
            <button class="small" aria-label={t.discardNamed(project.name)} onclick={() => discard(project)}>
              {t.discard}
            </button>
          {/if}
        </div>
      </td>
    {/snippet}
    {#snippet empty()}<Empty text={t.noProjects} />{/snippet}
  </LocalTable>
</Card>
