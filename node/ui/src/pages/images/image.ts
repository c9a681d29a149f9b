// Requests and names that the pages of repositories and artifacts share.
import { api, at, body, repositoryPath, type Api } from '@/api/client';
import { host, plainHttp, shell, shortDigest } from '@/frame/format';
import type { May } from '@/frame/rights.svelte';
import t from '@text/images';
import { entry, text } from './json';

/** The repository that a page shows, and what the user may do in it. */
export interface Place {
  /** The full name, with its project. */
  repository: string;
  projectId: number;
  isCache: boolean;
  may: May;
}

export const ARTIFACTS = '/projects/{project_name}/repositories/{repository_name}/artifacts';
export const ARTIFACT = `${ARTIFACTS}/{reference}` as const;

export const artifactPath = (repository: string, reference: string) => ({ ...repositoryPath(repository), reference });

export const isDigest = (reference: string) => reference.includes(':');
export const shortName = (reference: string) => (isDigest(reference) ? shortDigest(reference) : reference);
export const imageName = (repository: string, reference: string) =>
  `${repository}${isDigest(reference) ? '@' : ':'}${reference}`;

/** Reads `repository:tag` or `repository@digest`. */
export function splitImageName(name: string): { repository: string; reference: string } | undefined {
  const [, repository, reference] = /^([^:@]+\/[^:@]+)[:@](.+)$/.exec(name) ?? [];
  return repository ? { repository, reference } : undefined;
}

export function loadArtifact(
  repository: string,
  reference: string,
  { with_tag = false, with_label = false, with_scan_overview = false } = {},
) {
  const params = { path: artifactPath(repository, reference), query: { with_tag, with_label, with_scan_overview } };
  return body(api.GET(ARTIFACT, { params }));
}

export function loadContents(repository: string, reference: string, site?: string) {
  const params = { path: artifactPath(repository, reference) };
  return body(api.GET(`/mesh${ARTIFACT}/contents`, { params, ...at(site) }));
}

export function listTags(
  repository: string,
  query: { page_size: number; sort?: string; q?: string; with_status?: boolean },
) {
  const params = { path: repositoryPath(repository), query };
  return api.GET('/mesh/projects/{project_name}/repositories/{repository_name}/tags', { params });
}

export async function newestTags(repository: string) {
  const tags = await body(listTags(repository, { page_size: 100, sort: '-push_time' }));
  // Cosign keeps signatures under tags of this form.
  return tags.filter(({ name }) => !/^sha256-[\da-f]{64}/.test(name));
}

export function addTag(repository: string, digest: string, name: string) {
  return api.POST(`${ARTIFACT}/tags`, { params: { path: artifactPath(repository, digest) }, body: { name } });
}

/** The node refuses if the tag has moved to another digest meanwhile. */
export function deleteTag(repository: string, digest: string, tag_name: string) {
  const path = { ...artifactPath(repository, digest), tag_name };
  return api.DELETE(`${ARTIFACT}/tags/{tag_name}`, { params: { path } });
}

export function pullCommand(type: string, repository: string, reference: string): string {
  const image = `${host}/${imageName(repository, reference)}`;
  if (type === 'IMAGE' || type === '') return shell`docker pull ${image}`;
  if (type !== 'CHART') return shell`oras pull ${image}` + plainHttp;
  // Helm takes only versions for --version.
  if (!/^v?\d+\.\d+\.\d+/.test(reference)) return shell`helm pull oci://${image}` + plainHttp;
  // A tag can't hold the "+" of a chart's version.
  return shell`helm pull oci://${host}/${repository} --version ${reference.replaceAll('_', '+')}` + plainHttp;
}

export const isIndex = (mediaType: string) => /image\.index|manifest\.list/.test(mediaType);

/** Of a manifest that is out of reach, the node gives only what its records say. */
export const isUnread = (artifact: Api['Artifact']) =>
  artifact.type === 'UNKNOWN' && artifact.media_type === artifact.manifest_media_type;

export function typeName(type: string, mediaType: string): string {
  return isIndex(mediaType) ? t.multiPlatform : (entry(t.types, type) ?? text(type, 40));
}

/** BuildKit puts attestations into the index. This is the digest of the image that such an entry is about. */
export const attestedBy = (child: Api['Reference']) => child.annotations?.['vnd.docker.reference.digest'];

export interface PlatformImage {
  /** Unique within its index. */
  name: string;
  digest: string;
}

export function platformsOf({ references }: Api['Artifact']): PlatformImage[] {
  const digests = new Map<string, string>();
  for (const { platform, child_digest } of references.filter((child) => !attestedBy(child))) {
    const parts = [platform?.os, platform?.architecture, platform?.variant, platform?.['os.version']];
    const name = text(parts.filter(Boolean).join('/'), 80);
    digests.set(name && !digests.has(name) ? name : `${name} ${shortDigest(child_digest)}`.trim(), child_digest);
  }
  return [...digests].map(([name, digest]) => ({ name, digest }));
}

export const originName = ({ kind, name }: Api['ContentOrigin']) => t.origins[kind](name ?? null);
export const siteName = ({ site, via }: { site: string; via?: string | null }) => (via ? t.via(site, via) : site);
export const sizeOf = (layers: { size: number }[]) => layers.reduce((sum, { size }) => sum + size, 0);

/** A layer that an image has twice is stored and downloaded once. */
export const distinct = <Layer extends { digest: string }>(layers: Layer[]) => [
  ...new Map(layers.map((layer) => [layer.digest, layer])).values(),
];
