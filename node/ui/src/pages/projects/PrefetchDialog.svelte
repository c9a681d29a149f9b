<!-- Downloads an image into a cache before anybody pulls it. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { bytes } from '@/frame/format';
  import { isOwnHost, joinImage, parseImage } from '@/frame/imageName';
  import { Field, FormDialog } from '@/parts';
  import words from '@text/projects';
  import { projectPath } from './project';

  let { project, onclose }: { project: string; onclose: () => void } = $props();

  const t = words.prefetch;
  let name = $state('');
  let isRunning = $state(false);

  async function prefetch() {
    const { host, ...pasted } = parseImage(name);
    // A name with this registry's host has the project already. Any other host is the upstream's.
    const image = host && (await isOwnHost(host)) ? joinImage(pasted) : `${project}/${joinImage(pasted)}`;
    const params = { ...projectPath(project), query: { image } };
    isRunning = true;
    try {
      const report = await body(api.POST('/mesh/projects/{project_name_or_id}/prefetch', { params }));
      notify(t.done(image, bytes(report.bytes)));
    } finally {
      isRunning = false;
    }
  }
</script>

<FormDialog title={t.title(project)} submit={t.open} action={prefetch} {onclose}>
  <p class="muted" aria-live="polite">{isRunning ? t.running : t.text}</p>
  <Field label={t.image} hint={t.hint} required field="image" bind:value={name} />
</FormDialog>
