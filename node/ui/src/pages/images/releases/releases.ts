// The version of a tag at each site, and the requests that change it.
import { api, body, repositoryPath, type Api } from '@/api/client';
import { byName, shortDigest } from '@/frame/format';
import { repositoryLink } from '@/frame/links';

const TAG = '/mesh/projects/{project_name}/repositories/{repository_name}/tags/{tag_name}';
const tagPath = (repository: string, tag_name: string) => ({ ...repositoryPath(repository), tag_name });

/** The worst first. */
export const TONES = {
  failing: 'error',
  offline: 'warning',
  unknown: 'neutral',
  changing: 'info',
  serving: 'good',
  unmanaged: 'neutral',
} as const;

export const releaseLink = (repository: string, tag?: string) => repositoryLink(repository, { tab: 'sites', tag });

const isVersion = (tag: string) => /\d/.test(tag);

/** A guess at the tag that machines pull: a word such as `prod`, then `latest`, then the newest. */
export function deployedTag(newest: { name: string }[]): string | undefined {
  const words = newest.filter(({ name }) => !isVersion(name));
  return (words.find(({ name }) => name !== 'latest') ?? words.at(0) ?? newest.at(0))?.name;
}

/** The most exact tag of a digest, such as `1.5.2` before `1.5`. Words such as `staging` move, and name no version. */
export function versionName({ tag, versions }: Pick<Api['TagSites'], 'tag' | 'versions'>, digest: string): string {
  const names = (versions[digest] ?? []).filter((name) => name !== tag && isVersion(name));
  return names.sort(byName).at(-1) ?? shortDigest(digest);
}

export const loadTagSites = (repository: string, tag: string) =>
  body(api.GET(`${TAG}/sites`, { params: { path: tagPath(repository, tag) } }));

/** Without `to` it is a rollback. */
export interface Change {
  to?: string;
  at?: string;
  /** For a move with `at`: a hold, or else a canary. */
  hold?: boolean;
}

/** Makes the change that `preview` has shown. Without one it is the dry run. */
export function changeTag(repository: string, tag: string, { to, at, hold }: Change, preview?: Api['TagChange']) {
  const how = { dry_run: !preview, fingerprint: preview?.fingerprint };
  const params = { path: tagPath(repository, tag) };
  return to === undefined
    ? body(api.POST(`${TAG}/rollback`, { params, body: { at, ...how } }))
    : body(api.POST(`${TAG}/move`, { params, body: { to, at, hold, ...how } }));
}
