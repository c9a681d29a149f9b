// Asks before a tag, an artifact or a repository is deleted, and offers the way back.
import { api, ApiError, body, repositoryPath, type Api } from '@/api/client';
import { attempt, confirm, notify } from '@/frame/feedback.svelte';
import { shortDigest } from '@/frame/format';
import { projectLink } from '@/frame/links';
import { go } from '@/frame/router.svelte';
import { session } from '@/frame/session.svelte';
import common from '@text/frame';
import words from '@text/images';
import { ARTIFACT, artifactPath, deleteTag, type Place } from './image';
import { restore } from './restore';

const t = words.remove;

export function removeTag({ repository, may }: Place, digest: string, tag: string, then?: () => void) {
  const params = { path: { ...repositoryPath(repository), tag_name: tag } };
  const restoreTag = () =>
    api.POST('/mesh/projects/{project_name}/repositories/{repository_name}/tags/{tag_name}/restore', { params });
  const undo = may('tag', 'create') ? restoreTag : undefined;
  confirm({
    title: t.tag(tag),
    text: t.tagText,
    submit: common.delete,
    async action() {
      await deleteTag(repository, digest, tag);
      then?.();
      notify(t.tagDone(tag), undo);
    },
  });
}

/** The node has no preview of what it has only cached. */
function onlyCached(error: unknown): undefined {
  if (!(error instanceof ApiError && error.status === 404)) throw error;
}

/** `tag` is the one by which the user came to the artifact. */
export function removeArtifact(
  { repository, isCache }: Place,
  { digest, tags }: Api['Artifact'],
  tag = tags.at(0)?.name,
  then?: () => void,
) {
  const name = tag ? `${repository}:${tag}` : shortDigest(digest);
  const params = { path: artifactPath(repository, digest) };
  return attempt(async () => {
    const asked = body(api.GET(`/mesh${ARTIFACT}/deletion`, { params }));
    const preview = await (isCache ? asked.catch(onlyCached) : asked);
    confirm({
      title: t.artifact(name),
      text: preview ? t.artifactText(words.items(preview.takes)) : t.cachedText,
      submit: common.delete,
      async action() {
        await api.DELETE(ARTIFACT, { params });
        then?.();
        notify(t.artifactDone(name), session.isAdmin && preview ? () => restore({ repository, digest }) : undefined);
      },
    });
  });
}

export function removeRepository({ repository, isCache }: Place, artifacts: number) {
  const path = repositoryPath(repository);
  confirm({
    title: t.repository(repository),
    text: isCache ? t.cachedText : t.repositoryText(artifacts),
    submit: common.delete,
    typed: isCache ? undefined : repository,
    async action() {
      await api.DELETE('/projects/{project_name}/repositories/{repository_name}', { params: { path } });
      go(projectLink(path.project_name));
      notify(
        t.repositoryDone(repository),
        session.isAdmin && !isCache && artifacts ? () => restore({ repository }) : undefined,
      );
    },
  });
}
