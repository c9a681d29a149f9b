// Brings back deleted projects, images and tags. Only administrators may.
import { api, at, body } from '@/api/client';
import t from '@text/images';
import { imageName, isDigest, shortName } from './image';

export interface Source {
  /** The site that holds the image. */
  site?: string;
  /** The ID of the deleted project to copy it from. */
  deleted_project?: string;
}

/** Restores digests and tags in order, and returns a sentence about the result. */
export async function restoreImage(repository: string, references: string[], { site, deleted_project }: Source = {}) {
  let lacking = 0;
  for (const reference of references) {
    const version = isDigest(reference) ? { repository, digest: reference } : { repository, tag: reference };
    const options = { params: { query: { deleted_project } }, body: version, ...at(site) };
    lacking = (await body(api.POST('/mesh/node/undelete', options))).not_here ?? 0;
  }
  const last = references[references.length - 1];
  const name = isDigest(last) ? `${repository}@${shortName(last)}` : imageName(repository, last);
  return lacking ? t.restoredPartly(name, lacking) : t.restored(name);
}

/** Without an ID, the last deleted project of this name. Returns a sentence about the result. */
export async function restoreProject(project_name: string, id?: string) {
  const params = { path: { project_name }, query: { id } };
  const { lost } = await body(api.POST('/mesh/projects/{project_name}/undelete', { params }));
  return t.deleted.projectBack(project_name, lost);
}
