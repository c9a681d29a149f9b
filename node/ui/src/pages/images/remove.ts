// Asks before a tag, an artifact or a repository is deleted, and offers the way back.
import { api, repositoryPath, type Api } from '@/api/client';
import { confirm, notify } from '@/frame/feedback.svelte';
import { shortDigest } from '@/frame/format';
import { projectLink } from '@/frame/links';
import { go } from '@/frame/router.svelte';
import { session } from '@/frame/session.svelte';
import common from '@text/frame';
import words from '@text/images';
import { addTag, ARTIFACT, artifactPath, deleteTag, type Place } from './image';
import { restoreImage } from './restore';

const t = words.remove;

export function removeTag({ repository, may }: Place, digest: string, tag: string, then?: () => void) {
  const undo = may('tag', 'create') ? () => addTag(repository, digest, tag) : undefined;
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

export function removeArtifact({ repository, isCache }: Place, { digest, tags }: Api['Artifact'], then?: () => void) {
  const undo = () => restoreImage(repository, [digest, ...tags.map(({ name }) => name)]);
  const name = tags.length ? `${repository}:${tags[0].name}` : shortDigest(digest);
  confirm({
    title: t.artifact(name),
    text: isCache ? t.cachedText : t.artifactText(tags.length),
    submit: common.delete,
    async action() {
      await api.DELETE(ARTIFACT, { params: { path: artifactPath(repository, digest) } });
      then?.();
      notify(t.artifactDone(name), session.isAdmin && !isCache ? undo : undefined);
    },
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
      notify(t.repositoryDone(repository));
    },
  });
}
