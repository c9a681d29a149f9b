// Names of images as people paste them. Every field reads them here, and the node completes a short digest.
import { api, ApiError, body, repositoryPath } from '@/api/client';
import t from '@text/frame';
import { host as ownHost } from './format';

export interface ImageName {
  /** The repository, or only a project. */
  name: string;
  tag?: string;
  /** With its algorithm. It may be only the start of a digest. */
  digest?: string;
}

/** Takes the name from a command, and drops a scheme and the mark of a shortened digest. */
function nameIn(text: string): string {
  const words = text.trim().split(/\s+/);
  const version = words.includes('--version') ? `:${words[words.indexOf('--version') + 1]}` : '';
  const name = words.find((word) => word.includes('/')) ?? words.join(' ');
  return name.replace(/^['"]?(\w+:\/\/)?|…?['"]?$/g, '') + version;
}

/** Splits `[HOST/]NAME[:TAG][@DIGEST]`, or a digest alone. `host` is whatever looks like one. */
export function parseImage(text: string): ImageName & { host?: string } {
  const pasted = nameIn(text);
  const isDigest = /^(sha(256|512):[\da-f]+|[\da-f]{12,})$/.test(pasted);
  const [, host, name = pasted, tag, digest] =
    /^(?:([^/@]*[.:][^/@]*|localhost)\/)?([^:@]*)(?::([^@]*))?(?:@(.*))?$/.exec(isDigest ? `@${pasted}` : pasted) ?? [];
  return {
    host,
    name,
    // Helm writes the "+" of a version as "_" in a tag.
    tag: tag?.replaceAll('+', '_') || undefined,
    digest: digest ? digest.replace(/^(?=[^:]*$)/, 'sha256:') : undefined,
  };
}

export const joinImage = ({ name, tag, digest }: ImageName) =>
  `${name}${tag ? `:${tag}` : ''}${digest ? `@${digest}` : ''}`;

export async function isOwnHost(host: string): Promise<boolean> {
  if (host === ownHost) return true;
  const { registry_url, aliases } = await body(api.GET('/systeminfo'));
  return [registry_url, ...(aliases ?? [])].some((url) => url?.replace(/^\w+:\/\//, '') === host);
}

async function isProject(project_name_or_id: string): Promise<boolean> {
  try {
    await api.GET('/projects/{project_name_or_id}', { params: { path: { project_name_or_id } } });
    return true;
  } catch (error) {
    if (error instanceof ApiError && error.status >= 400 && error.status < 500) return false;
    throw error;
  }
}

/** An image of this registry. The same path at another host is another image, so that is an error of `field`. */
export async function readImage(text: string, field: string): Promise<ImageName> {
  const { host, ...image } = parseImage(text);
  if (!host || (await isOwnHost(host))) return image;
  // A project's name may have a dot too.
  if (await isProject(host)) return { ...image, name: `${host}/${image.name}` };
  throw new Error(`${field}: ${t.otherHost(host)}`);
}

/** A tag or digest of `repository`, which may come with the whole name of its image. */
export async function readReference(text: string, repository: string, field: string): Promise<string> {
  // Only the node knows whether bare digits are a tag or a digest.
  if (!/[/:@]/.test(text)) return text.trim().replaceAll('+', '_');
  const { name, tag, digest } = await readImage(text, field);
  const reference = digest ?? tag;
  if (reference && (!name || `/${repository}`.endsWith(`/${name}`))) return reference;
  throw new Error(`${field}: ${t.otherRepository(repository)}`);
}

/** A repository or a pattern below `project`. It may come with the project and this registry's host in front. */
export async function pathIn(project: string, text: string): Promise<string> {
  const { host, name } = parseImage(text);
  const path = host && (await isOwnHost(host)) ? name : text.trim();
  return path.startsWith(`${project}/`) ? path.slice(project.length + 1) : path;
}

/** The whole digest of a pasted image or short digest. A whole one need not be of an image that exists. */
export async function wholeDigest(text: string, field: string): Promise<string> {
  const typed = parseImage(text).digest;
  if (typed && /^(sha256:.{64}|sha512:.{128})$/.test(typed)) return typed;
  const { name, tag, digest } = await readImage(text, field);
  const reference = digest ?? tag;
  if (reference && name.includes('/')) {
    const path = { ...repositoryPath(name), reference };
    const route = '/projects/{project_name}/repositories/{repository_name}/artifacts/{reference}';
    return (await body(api.GET(route, { params: { path } }))).digest;
  }
  const found = digest ? (await body(api.GET('/mesh/search', { params: { query: { q: digest } } }))).artifacts : [];
  const [one, other] = new Set(found.map((it) => it.digest).filter((whole) => whole.startsWith(digest!)));
  if (!one || other) throw new Error(`${field}: ${t.notOneDigest}`);
  return one;
}
