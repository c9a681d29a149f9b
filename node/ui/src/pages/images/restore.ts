// Brings back deleted projects, repositories, images and tags. Only administrators may.
import { api, at, body, type Api } from '@/api/client';
import { warn } from '@/frame/feedback.svelte';
import { host } from '@/frame/format';
import t from '@text/images';
import { imageName, isDigest, shortName } from './image';

export interface Source {
  /** The site that holds the image. */
  site?: string;
  /** The ID of the deleted project to copy it from. */
  deleted_project?: string;
}

/** A repository, alone or with one of `tag`, `digest` and `short_digest`. */
export type Target = Api['VersionReq'] & { repository: string };

/** Undoes one delete, warns of all that stayed, and returns a sentence about the result. */
export async function restore(target: Target, { site, deleted_project }: Source = {}) {
  const options = { params: { query: { deleted_project } }, body: target, ...at(site) };
  const done = await body(api.POST('/mesh/node/undelete', options));
  const { digest, images, restored, taken_tags: taken = [], warnings = [], not_here: lacking } = done;
  const reference = target.tag ?? digest;
  const name = !reference
    ? target.repository
    : isDigest(reference)
      ? `${target.repository}@${shortName(reference)}`
      : imageName(target.repository, reference);
  const left = [
    ...(taken.length ? [t.takenTags(taken)] : []),
    ...(lacking ? [t.lacksParts(name, lacking)] : []),
    ...warnings.map(t.sentence),
  ];
  if (left.length) warn(left.join(' '));
  const along = restored && t.items({ ...restored, tags: restored.tags.filter((tag) => tag !== target.tag) });
  return images || restored?.tags.length || along ? t.restored(name, along) : t.wasBack(name);
}

/** Reads a name as people paste it: with a command or this registry's host in front, or with a short digest. */
export async function readTarget(text: string, listed: Api['ImageOnHold'][]): Promise<Target> {
  const words = text.trim().split(/\s+/);
  const name = (words.find((word) => word.includes('/')) ?? words[0]).replace(/^\w+:\/\//, '');
  const [, hex] = /^(?:sha256:)?([\da-f]{7,})$/.exec(name) ?? [];
  if (hex) {
    const [image, other] = listed.filter(({ digest }) => digest.includes(`:${hex}`));
    if (!image || other) throw new Error(other ? t.deleted.severalDigests : t.deleted.noDigest);
    return { repository: image.repository, digest: image.digest };
  }
  const [, repository, tag, digest] = /^([^:@]+\/[^:@]+)(?::([^@]+))?(?:@(.+))?$/.exec(await withoutHost(name)) ?? [];
  if (!repository) throw new Error(t.deleted.badName);
  if (!digest) return { repository, tag };
  const isWhole = /^(sha256:.{64}|sha512:.{128})$/.test(digest);
  return isWhole ? { repository, digest } : { repository, short_digest: digest.replace(/^\w+:/, '') };
}

async function withoutHost(name: string) {
  const [, first, rest] = /^([^/]*[.:][^/]*|localhost)\/(.+\/.+)$/.exec(name) ?? [];
  if (!first) return name;
  const { registry_url, aliases } = await body(api.GET('/systeminfo'));
  const own = [host, registry_url, ...(aliases ?? [])].map((url) => url?.replace(/^\w+:\/\//, ''));
  return own.includes(first) ? rest : name;
}

/** Without an ID, the last deleted project of this name. Returns a sentence about the result. */
export async function restoreProject(project_name: string, id?: string) {
  const params = { path: { project_name }, query: { id } };
  const { lost } = await body(api.POST('/mesh/projects/{project_name}/undelete', { params }));
  return t.deleted.projectBack(project_name, lost);
}
