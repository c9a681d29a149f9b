// Finds what is attached to an image, and reads the documents among it.
import { api, body, paged, type Api } from '@/api/client';
import { messageOf } from '@/frame/feedback.svelte';
import t from '@text/images';
import { read, type Reading } from './documents';
import { ARTIFACT, artifactPath, attestedBy, distinct, loadContents } from './image';
import { fields, parse, text } from './json';

export const MOST_ATTACHMENTS = 50;
const MOST_DOCUMENTS = 50;
const MOST_BYTES = 48 * 2 ** 20;

/** An artifact, and the digest of the platform that is shown. For a single image that is its own digest. */
export interface Subject {
  repository: string;
  artifact: Api['Artifact'];
  image: string;
}

export interface Attachment {
  digest: string;
  kind: keyof typeof t.attached.kinds;
  /** Its media types and predicate types. */
  types: string[];
  size?: number;
  created?: string;
  layers: Api['ImageLayer'][];
  problem?: string;
}

export interface Documents {
  readings: (Reading & { digest: string })[];
  unread: { digest: string; why: string }[];
  isCut: boolean;
}

const predicateOf = ({ annotations }: Api['ImageLayer']) =>
  text(annotations['in-toto.io/predicate-type'] ?? annotations.predicateType, 200);

function kindOf(types: string): Attachment['kind'] {
  if (/spdx|cyclonedx|sbom/i.test(types)) return 'sbom';
  if (/sarif|trivy|vuln/i.test(types)) return 'report';
  if (/in-toto|dsse|slsa|attestation/i.test(types)) return 'attestation';
  return /signature|simplesigning|sigstore|\.sig\./i.test(types) ? 'signature' : 'other';
}

function describe({ manifest, config, layers }: Api['ImageContents']) {
  const { artifactType, annotations } = fields(parse(manifest));
  const named = [artifactType, fields(annotations)['dev.sigstore.bundle.predicateType'], ...layers.map(predicateOf)];
  const others = [...layers.map((layer) => layer.media_type), config?.media_type];
  const [first, rest] = [named, others].map((all) => [...new Set(all.map((type) => text(type, 200)))].filter(Boolean));
  return { kind: kindOf([...first, ...rest].join(' ')), types: (first.length ? first : rest).slice(0, 3), layers };
}

/** Keeps what it has read, since content never changes under its digest. Make one for each view. */
export class AttachmentReader {
  #contents = new Map<string, Api['ImageContents']>();
  #readings = new Map<string, Reading | undefined>();

  /** Referrers, cosign's tagged forms, and BuildKit's attestations. */
  async attachments({ repository, artifact, image }: Subject): Promise<{ items: Attachment[]; isCut: boolean }> {
    const pages = await Promise.all(
      [...new Set([artifact.digest, image])].map((digest) => {
        const params = { path: artifactPath(repository, digest), query: { page_size: MOST_ATTACHMENTS } };
        return paged(api.GET(`${ARTIFACT}/accessories`, { params })).catch((error) => {
          // An index may name a platform that the registry does not have.
          if (digest !== artifact.digest && error.status === 404) return { items: [], total: 0 };
          throw error;
        });
      }),
    );
    const found = distinct([
      ...artifact.references
        .filter((child) => attestedBy(child) === image)
        .map((child) => ({ digest: child.child_digest })),
      ...pages.flatMap(({ items }) =>
        items.map(({ digest, size, creation_time }) => ({ digest, size, created: creation_time })),
      ),
    ]);
    const items = found.slice(0, MOST_ATTACHMENTS).map(async (item): Promise<Attachment> => {
      try {
        const contents = this.#contents.get(item.digest) ?? (await loadContents(repository, item.digest));
        this.#contents.set(item.digest, contents);
        return { ...item, ...describe(contents) };
      } catch (error) {
        return { ...item, kind: 'unknown', types: [], layers: [], problem: messageOf(error) };
      }
    });
    const isCut = found.length > MOST_ATTACHMENTS || pages.some(({ total }) => total > MOST_ATTACHMENTS);
    return { items: await Promise.all(items), isCut };
  }

  async documents(subject: Subject): Promise<Documents> {
    const { items, isCut } = await this.attachments(subject);
    const all: Documents = { readings: [], unread: [], isCut };
    let [documentsLeft, bytesLeft] = [MOST_DOCUMENTS, MOST_BYTES];
    for (const { digest, kind, layers, problem } of items) {
      if (problem) all.unread.push({ digest, why: problem });
      for (const layer of layers.filter((layer) => mayBeDocument(kind, layer))) {
        if (documentsLeft-- <= 0) return { ...all, isCut: true };
        try {
          if (layer.size > bytesLeft) throw new Error(t.documents.tooLarge);
          bytesLeft -= layer.size;
          const reading = await this.#read(subject.repository, digest, layer.digest);
          if (reading) all.readings.push({ ...reading, digest });
          if (reading?.hasFailed) all.unread.push({ digest, why: t.documents.scanFailed });
        } catch (error) {
          all.unread.push({ digest, why: messageOf(error) });
        }
      }
    }
    return all;
  }

  async #read(repository: string, manifest: string, layer_digest: string) {
    if (!this.#readings.has(layer_digest)) {
      const params = { path: { ...artifactPath(repository, manifest), layer_digest } };
      const json = await body(api.GET(`/mesh${ARTIFACT}/documents/{layer_digest}`, { params, parseAs: 'text' }));
      const document = parse(json);
      if (document === undefined) throw new Error(t.documents.malformed);
      this.#readings.set(layer_digest, read(document));
    }
    return this.#readings.get(layer_digest);
  }
}

/** `oras attach` calls every file a tar archive, so the type of the attachment and the name of the file count too. */
function mayBeDocument(kind: Attachment['kind'], layer: Api['ImageLayer']): boolean {
  if (/slsa\.dev/.test(predicateOf(layer))) return false;
  // A sigstore bundle may hold an attestation without saying so.
  if (kind === 'signature') return layer.media_type.includes('sigstore.bundle');
  return kind !== 'other' || /json$/.test(layer.media_type) || /json$/.test(fileName(layer));
}

const fileName = (layer: Api['ImageLayer']) => layer.annotations['org.opencontainers.image.title'] ?? '';
