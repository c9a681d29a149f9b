<!-- Starts a run of retention, which deletes the images that this dialog lists and no others. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { api, body } from '@/api/client';
  import { asPreviewed } from '@/frame/confirmed';
  import { resource } from '@/frame/resource.svelte';
  import { FormDialog, Load, Notice } from '@/parts';
  import words from '@text/retention';
  import { asSentence } from '../../security/security';
  import { projectPath } from '../project';
  import { verdictName } from './rules';

  interface Props {
    project: string;
    policy: string;
    onstarted: () => void;
    onclose: () => void;
  }
  let { project, policy, onstarted, onclose }: Props = $props();

  const t = words.runs;
  const SHOWN = 20;
  const preview = resource(
    () => {
      // A page that loads its project again must not replace the list that is about to be confirmed.
      const params = { ...projectPath(untrack(() => project)), query: { only_deleted: true, limit: SHOWN } };
      return body(api.GET('/projects/{project_name_or_id}/retention-preview', { params }));
    },
    { immutable: true },
  );

  async function run() {
    const request = api.POST('/retentions/{retention_id}/executions', {
      params: { path: { retention_id: policy } },
      body: { dry_run: false, fingerprint: preview.data!.fingerprint },
    });
    await asPreviewed(request, preview.reload);
    onstarted();
  }
</script>

<FormDialog title={t.confirm} submit={t.run} danger disabled={!preview.data} action={run} {onclose}>
  <Load from={preview}>
    {#snippet children({ totals, verdicts })}
      {const { images = 0, deleted_images = 0, deleted_tags = 0, warnings = [] } = $derived(totals)}
      <p role="status"><strong>{t.confirmText(deleted_images, images, deleted_tags)}</strong></p>
      {#each warnings as warning}<Notice tone="warning">{asSentence(warning)}</Notice>{/each}
      {#if verdicts.length}
        <ul>
          {#each verdicts as verdict}<li><code>{verdictName(verdict)}</code></li>{/each}
          {#if deleted_images > verdicts.length}<li class="muted">
              {t.andMore(deleted_images - verdicts.length)}
            </li>{/if}
        </ul>
      {/if}
    {/snippet}
  </Load>
</FormDialog>

<style>
  ul {
    margin: 0;
    padding-left: 1.25rem;
    overflow-wrap: anywhere;
  }
</style>
