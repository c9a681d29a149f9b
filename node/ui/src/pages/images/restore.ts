// Brings back deleted projects, repositories, images and tags. Only administrators may.
import { api, at, body, type Api } from '@/api/client';
import { warn } from '@/frame/feedback.svelte';
import { readImage } from '@/frame/imageName';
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

/** Reads a pasted name. A digest alone must be that of a listed image. */
export async function readTarget(text: string, listed: Api['ImageOnHold'][]): Promise<Target> {
  // Seven digits are no tag here, since a tag needs its repository.
  const { name: repository, tag, digest } = await readImage(text.replace(/^\s*(?=[\da-f]{7,}\s*$)/, '@'), 'name');
  if (digest && !repository) {
    const hex = digest.replace(/^\w+/, '');
    const [image, other] = listed.filter((it) => it.digest.includes(hex));
    if (!image || other) throw new Error(`name: ${other ? t.deleted.severalDigests : t.deleted.noDigest}`);
    return { repository: image.repository, digest: image.digest };
  }
  if (!repository.includes('/')) throw new Error(`name: ${t.deleted.badName}`);
  if (!digest) return { repository, tag };
  const isWhole = /^(sha256:.{64}|sha512:.{128})$/.test(digest);
  return isWhole ? { repository, digest } : { repository, short_digest: digest.replace(/^\w+:/, '') };
}

/** Without an ID, the last deleted project of this name. Returns a sentence about the result. */
export async function restoreProject(project_name: string, id?: string) {
  const params = { path: { project_name }, query: { id } };
  const { lost } = await body(api.POST('/mesh/projects/{project_name}/undelete', { params }));
  return t.deleted.projectBack(project_name, lost);
}
