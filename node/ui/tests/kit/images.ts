// Pushes and pulls images by the OCI API.
import { createCipheriv, createHash } from 'node:crypto';
import type { Site } from './site';

const MANIFEST = 'application/vnd.oci.image.manifest.v1+json';
const INDEX = 'application/vnd.oci.image.index.v1+json';

export interface Descriptor {
  mediaType: string;
  digest: string;
  size: number;
  platform?: { os: string; architecture: string };
  annotations?: Record<string, string>;
}

export interface Image {
  /** Each layer is made of the step that built it. Equal steps give equal layers. */
  steps?: [step: string, size: number][];
  architecture?: string;
  /** The field `config` of the image's configuration. */
  config?: object;
  annotations?: Record<string, string>;
}

const sha256 = (data: Buffer | string) => createHash('sha256').update(data).digest();

async function store(site: Site, mediaType: string, data: Buffer, method: string, path: (digest: string) => string) {
  const digest = `sha256:${sha256(data).toString('hex')}`;
  const headers = { 'content-type': method === 'PUT' ? mediaType : 'application/octet-stream' };
  const response = await site.request(path(digest), { method, headers, body: new Uint8Array(data) });
  if (response.status !== 201) throw new Error(`${path(digest)}: ${response.status} ${await response.text()}`);
  return { mediaType, digest, size: data.length };
}

export function pushBlob(
  site: Site,
  repository: string,
  mediaType: string,
  data: Buffer | object,
): Promise<Descriptor> {
  const bytes = Buffer.isBuffer(data) ? data : Buffer.from(JSON.stringify(data));
  return store(site, mediaType, bytes, 'POST', (digest) => `/v2/${repository}/blobs/uploads/?digest=${digest}`);
}

/** `name` is `repository` or `repository:tag`. */
export function pushManifest(site: Site, name: string, fields: object, mediaType = MANIFEST): Promise<Descriptor> {
  const [repository, tag] = name.split(':');
  const bytes = Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType, ...fields }));
  return store(site, mediaType, bytes, 'PUT', (digest) => `/v2/${repository}/manifests/${tag ?? digest}`);
}

export async function pushImage(site: Site, name: string, image: Image = {}): Promise<Descriptor> {
  const { steps = [[`COPY ${name} /`, 2_000]], architecture = 'amd64', config = {}, annotations } = image;
  const repository = name.split(':')[0];
  const layers: Descriptor[] = [];
  for (const [step, size] of steps) {
    const noise = createCipheriv('aes-256-ctr', sha256(step + architecture), Buffer.alloc(16)).update(
      Buffer.alloc(size),
    );
    layers.push(await pushBlob(site, repository, 'application/vnd.oci.image.layer.v1.tar', noise));
  }
  const platform = { os: 'linux', architecture };
  const created = '2026-03-02T09:30:00Z';
  const settings = await pushBlob(site, repository, 'application/vnd.oci.image.config.v1+json', {
    ...platform,
    created,
    config,
    rootfs: { type: 'layers', diff_ids: layers.map(({ digest }) => digest) },
    history: steps.map(([step]) => ({ created, created_by: step })),
  });
  return { ...(await pushManifest(site, name, { config: settings, layers, annotations })), platform };
}

export function pushIndex(site: Site, name: string, manifests: Descriptor[]): Promise<Descriptor> {
  return pushManifest(site, name, { manifests }, INDEX);
}

/** Attaches a JSON document to a manifest, as `oras attach` does. */
export async function attach(site: Site, repository: string, to: Descriptor, artifactType: string, document: object) {
  return pushManifest(site, repository, {
    artifactType,
    config: await pushBlob(site, repository, 'application/vnd.oci.empty.v1+json', {}),
    layers: [await pushBlob(site, repository, artifactType, document)],
    subject: { mediaType: to.mediaType, digest: to.digest, size: to.size },
  });
}

/** Pulls an image with all its platforms. */
export async function pull(site: Site, repository: string, reference: string) {
  const get = async (path: string) => {
    const response = await site.request(`/v2/${repository}/${path}`);
    if (!response.ok) throw new Error(`${repository}/${path} at ${site.name}: ${await response.text()}`);
    return response;
  };
  const { manifests = [], layers = [], config } = await (await get(`manifests/${reference}`)).json();
  for (const child of manifests) await pull(site, repository, child.digest);
  for (const blob of config ? [config, ...layers] : []) await (await get(`blobs/${blob.digest}`)).arrayBuffer();
}
