<!-- What a run of retention would do with each image. It asks all sites, so it loads only on request. -->
<script lang="ts">
  import { api, body, type Api } from '@/api/client';
  import { Badge, Card, Check, Empty, Form, LocalTable, Notice, Time } from '@/parts';
  import words from '@text/retention';
  import { projectPath } from '../project';
  import { asSentence } from '../../security/security';
  import { verdictName } from './rules';

  let { project }: { project: string } = $props();

  const t = words.dryRun;
  let onlyDeleted = $state(false);
  let preview = $state.raw<Api['RetentionPreview']>();

  async function load() {
    const params = { ...projectPath(project), query: { only_deleted: onlyDeleted, limit: 5000 } };
    preview = await body(api.GET('/projects/{project_name_or_id}/retention-preview', { params }));
  }
</script>

<Card title={t.title} lead={t.lead}>
  <Form submit={t.start} action={load}><Check label={t.onlyDeleted} bind:checked={onlyDeleted} /></Form>
  {#if preview}
    {const { images = 0, deleted_images = 0, deleted_tags = 0, warnings = [] } = $derived(preview.totals)}
    <p role="status">
      {t.summary(deleted_images, images, deleted_tags)}
      {#if preview.more}{t.cut(preview.verdicts.length)}{/if}
    </p>
    {#each warnings as warning}<Notice tone="warning">{asSentence(warning)}</Notice>{/each}
    <LocalTable
      label={t.title}
      name="dry-run"
      search={t.search}
      searched={verdictName}
      columns={[t.image, t.result, t.why, t.pushed]}
      rows={preview.verdicts}
    >
      {#snippet row(verdict)}
        <td><code title={verdict.digest}>{verdictName(verdict)}</code></td>
        <td><Badge tone={verdict.kept ? 'good' : 'warning'}>{verdict.kept ? t.keep : t.delete}</Badge></td>
        <td>{asSentence(verdict.reason)}</td>
        <td><Time at={verdict.pushed} /></td>
      {/snippet}
      {#snippet empty()}<Empty text={t.none} />{/snippet}
    </LocalTable>
  {/if}
</Card>
