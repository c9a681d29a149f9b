// The scan of one image, and its findings.
import { api, body, type Api } from '@/api/client';
import { ARTIFACT, artifactPath } from '../images/image';
import { fields, objects, text } from '../images/json';

export interface Finding {
  id: string;
  severity: string;
  score: number;
  package: string;
  version: string;
  fix: string;
  description: string;
}

/** One for an image, and one for each platform of an index. */
export function loadScans(repository: string, digest: string): Promise<Api['ImageScan'][]> {
  return body(api.GET(`/mesh${ARTIFACT}/scans`, { params: { path: artifactPath(repository, digest) } }));
}

/** Undefined for an artifact that is no image. */
export const loadScan = async (repository: string, digest: string) => (await loadScans(repository, digest)).at(0);

export const isUnderWay = (scan?: Api['ImageScan'] | null) => scan?.status === 'Pending' || scan?.status === 'Running';

export const startScan = (repository: string, digest: string, scan_type: Api['ScanType']) =>
  api.POST(`${ARTIFACT}/scan`, { params: { path: artifactPath(repository, digest) }, body: { scan_type } });

export const stopScan = (repository: string, digest: string) =>
  api.POST(`${ARTIFACT}/scan/stop`, { params: { path: artifactPath(repository, digest) }, body: {} });

/** The API does not describe an addition's form, since each kind has its own. */
export async function loadFindings(repository: string, digest: string): Promise<Finding[]> {
  const params = { path: { ...artifactPath(repository, digest), addition: 'vulnerabilities' } };
  const reports = fields(await body(api.GET(`${ARTIFACT}/additions/{addition}`, { params })));
  return objects(fields(Object.values(reports).at(0)).vulnerabilities).map((item) => ({
    id: text(item.id, 200),
    severity: text(item.severity, 20),
    score: Number(text(fields(item.preferred_cvss).score_v3)) || 0,
    package: text(item.package, 200),
    version: text(item.version, 200),
    fix: text(item.fix_version, 200),
    description: text(item.description),
  }));
}
