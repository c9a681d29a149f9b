<!-- The exceptions from the gates of a project. -->
<script lang="ts">
  import { api, paged, type Api } from '@/api/client';
  import { confirm } from '@/frame/feedback.svelte';
  import { shortDigest } from '@/frame/format';
  import type { May } from '@/frame/rights.svelte';
  import { session } from '@/frame/session.svelte';
  import { Badge, Card, Empty, PagedTable, Time, type PageQuery } from '@/parts';
  import common from '@text/frame';
  import words from '@text/security';
  import { entry } from '../images/json';
  import { projectPath } from '../projects/project';
  import ExceptionDialog from './ExceptionDialog.svelte';
  import { DECISIONS } from './security';

  let { project, may }: { project: string; may: May } = $props();

  const t = words.exceptions;
  const LIST = '/mesh/projects/{project_name_or_id}/exceptions';
  let draft = $state<{ of?: Api['ExceptionInfo'] }>();

  const what = ({ rule, cve, package: name }: Api['ExceptionInfo']) =>
    cve ? (name ? t.inPackage(cve, name) : cve) : (entry(t.rules, rule) ?? rule);

  const remove = ({ id, name }: Api['ExceptionInfo']) =>
    confirm({
      title: words.remove(name),
      text: t.removeText,
      submit: common.delete,
      action: () =>
        api.DELETE(`${LIST}/{exception_id}`, {
          params: { path: { project_name_or_id: project, exception_id: String(id) } },
        }),
    });
</script>

<Card title={t.title} lead={t.lead}>
  {#snippet actions()}
    {#if may('metadata', 'create')}<button onclick={() => (draft = {})}>{t.create}</button>{/if}
  {/snippet}
  <PagedTable
    label={t.title}
    name="exceptions"
    sort="-until"
    columns={[
      { label: words.name, sort: 'name' },
      t.excepts,
      t.where,
      { label: t.until, sort: 'until' },
      { label: common.actions, end: true, hidden: true },
    ]}
    load={(query: PageQuery) => paged(api.GET(LIST, { params: { ...projectPath(project), query } }))}
    fresh={DECISIONS}
    key={({ id }) => id}
  >
    {#snippet row(exception)}
      {const { name, reason, repository, digest, until, ended, floor } = $derived(exception)}
      <td>
        {name}
        <div class="muted small">{reason}</div>
      </td>
      <td>
        {what(exception)}
        {#if floor}<div class="muted small">{t.floor}</div>{/if}
      </td>
      <td><code title={digest || undefined}>{repository}{digest && `@${shortDigest(digest)}`}</code></td>
      <td>
        {#if ended}<Badge>{t.ended}</Badge>{/if}
        <Time at={until} />
      </td>
      <td class="end">
        <div class="row">
          {#if may('metadata', 'update') && (!floor || session.isAdmin)}
            <button class="small" aria-label={words.edit(name)} onclick={() => (draft = { of: exception })}>
              {common.edit}
            </button>
          {/if}
          {#if may('metadata', 'delete')}
            <button class="small" aria-label={words.remove(name)} onclick={() => remove(exception)}>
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
  <ExceptionDialog {project} id={draft.of?.id} given={draft.of ?? {}} onclose={() => (draft = undefined)} />
{/if}
