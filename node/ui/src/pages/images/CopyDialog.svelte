<!-- Copies an artifact to another repository under one tag, as a promotion does. -->
<script lang="ts">
  import { api, body, repositoryPath } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { readImage } from '@/frame/imageName';
  import { artifactLink } from '@/frame/links';
  import { go } from '@/frame/router.svelte';
  import { Field, FormDialog } from '@/parts';
  import words from '@text/images';

  interface Props {
    repository: string;
    digest: string;
    tag?: string;
    onclose: () => void;
  }
  let { repository, digest, tag, onclose }: Props = $props();

  const t = words.promote;
  let target = $state('');
  // svelte-ignore state_referenced_locally
  let newTag = $state(tag ?? '');

  async function copy() {
    const { name: to, tag: pastedTag } = await readImage(target, 'repository');
    if (!to.includes('/')) throw new Error(`repository: ${t.needsProject}`);
    const tag_name = pastedTag ?? newTag.trim();
    const params = { path: { ...repositoryPath(to), tag_name }, query: { from: `${repository}@${digest}` } };
    const { pending } = await body(
      api.POST('/mesh/projects/{project_name}/repositories/{repository_name}/tags/{tag_name}/copy', { params }),
    );
    go(artifactLink(to, pending ? digest : tag_name));
    notify((pending ? t.pending : t.done)(`${to}:${tag_name}`));
  }
</script>

<FormDialog title={t.title} submit={t.submit} action={copy} {onclose}>
  <p>{t.text}</p>
  <Field label={t.repository} hint={t.repositoryHint} required field="repository" bind:value={target} />
  <Field label={t.tag} hint={t.tagHint} required maxlength={128} field="tag" bind:value={newTag} />
</FormDialog>
