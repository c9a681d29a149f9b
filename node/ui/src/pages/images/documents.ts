// Finds packages and findings in SBOMs and scan reports, also inside attestations. Anybody may have written them.
import { entry, fields, objects, parse, text, type Fields } from './json';

export const SEVERITIES = ['critical', 'high', 'medium', 'low', 'unknown'] as const;
export type Severity = (typeof SEVERITIES)[number];

export interface Package {
  name: string;
  version: string;
  licence: string;
  ecosystem: string;
}

export interface Finding {
  id: string;
  severity: Severity;
  package: string;
  fix: string;
  summary: string;
}

/** A list is absent if the document is not of that kind, and empty if it is and names nothing. */
export interface Reading {
  format: string;
  packages?: Package[];
  findings?: Finding[];
  /** The report says that its scan did not succeed, so it may leave findings out. */
  hasFailed?: boolean;
}

/** Rows of one list that are shown. A document gives one more, so that the page can say that it was cut. */
export const MOST_ROWS = 50_000;
const MOST_WRAPPERS = 6;

const rows = (value: unknown) => objects(value).slice(0, MOST_ROWS + 1);
const word = (value: unknown) => text(value, 200);
const sentence = (value: unknown) => text(value, 300);
const ecosystem = (purl: unknown) => /^pkg:([\w.+-]+)\//.exec(word(purl))?.[1] ?? '';

function severity(value: unknown): Severity {
  return SEVERITIES.find((name) => name === word(value).toLowerCase()) ?? 'unknown';
}

/** Undefined for a document of another kind. */
export function read(document: unknown): Reading | undefined {
  let inner = fields(document);
  for (let depth = 0; depth < MOST_WRAPPERS; depth++) {
    if (inner.spdxVersion) return spdx(inner);
    if (inner.bomFormat === 'CycloneDX') return cycloneDx(inner);
    if (inner.SchemaVersion && (inner.ArtifactName || Array.isArray(inner.Results))) return trivy(inner);
    if (Array.isArray(inner.runs)) return sarif(inner);
    inner = fields(unwrapped(inner));
  }
}

/** The content of a sigstore bundle, a DSSE envelope, an in-toto statement, or one of cosign's predicates. */
function unwrapped(outer: Fields): unknown {
  if (typeof outer.payload === 'string') return parse(fromBase64(outer.payload));
  const inner = outer.dsseEnvelope ?? outer.predicate ?? outer.Data ?? fields(outer.scanner).result;
  return typeof inner === 'string' ? parse(inner) : inner;
}

function fromBase64(encoded: string): string | undefined {
  try {
    const binary = atob(encoded.replaceAll('-', '+').replaceAll('_', '/'));
    return new TextDecoder().decode(new Uint8Array(binary.length).map((_, index) => binary.charCodeAt(index)));
  } catch {
    return undefined;
  }
}

function spdx(document: Fields): Reading {
  const packages = rows(document.packages).map((item) => ({
    name: word(item.name),
    version: word(item.versionInfo),
    licence: [item.licenseConcluded, item.licenseDeclared].map(word).find((it) => it && it !== 'NOASSERTION') ?? '',
    ecosystem: ecosystem(objects(item.externalRefs).find((ref) => ref.referenceType === 'purl')?.referenceLocator),
  }));
  return { format: 'SPDX', packages };
}

function cycloneDx(document: Fields): Reading {
  // The loop also visits the nested components that it appends.
  const components = rows(document.components);
  for (const { components: nested } of components) {
    for (const component of objects(nested)) if (components.length <= MOST_ROWS) components.push(component);
  }
  const licence = ({ license, expression }: Fields) => word(fields(license).id ?? fields(license).name ?? expression);
  const nameOf = ({ group, name }: Fields) => [group, name].map(word).filter(Boolean).join('/');
  const packages = components.map((item) => ({
    name: nameOf(item),
    version: word(item.version),
    licence: word(objects(item.licenses).map(licence).join(', ')),
    ecosystem: ecosystem(item.purl),
  }));
  const names = new Map(components.map((item) => [item['bom-ref'], `${nameOf(item)} ${word(item.version)}`]));
  const applies = ({ analysis }: Fields) =>
    !/^(not_affected|false_positive|resolved)/.test(word(fields(analysis).state));
  const findings = rows(document.vulnerabilities)
    .filter(applies)
    .map((item) => {
      const ratings = objects(item.ratings).map((rating) => severity(rating.severity));
      const affected = objects(item.affects).slice(0, 20);
      return {
        id: word(item.id),
        severity: SEVERITIES.find((name) => ratings.includes(name)) ?? 'unknown',
        package: sentence(affected.map(({ ref }) => names.get(ref) ?? word(ref)).join(', ')),
        fix: word(item.recommendation),
        summary: sentence(item.description),
      };
    });
  // Scanners write an empty list into a plain SBOM too, so only findings make it a report.
  return { format: 'CycloneDX', packages, findings: findings.length ? findings : undefined };
}

function trivy(document: Fields): Reading {
  const found = objects(document.Results).flatMap((result) => [
    ...objects(result.Vulnerabilities),
    ...objects(result.Misconfigurations).filter((check) => check.Status !== 'PASS'),
    ...objects(result.Secrets),
  ]);
  const findings = rows(found).map((item) => ({
    id: word(item.VulnerabilityID ?? item.ID ?? item.RuleID),
    severity: severity(item.Severity),
    package: `${word(item.PkgName)} ${word(item.InstalledVersion)}`.trim(),
    fix: word(item.FixedVersion),
    summary: sentence(item.Title ?? item.Description),
  }));
  return { format: 'Trivy', findings };
}

function sarif(document: Fields): Reading {
  const findings: Finding[] = [];
  const runs = objects(document.runs);
  const succeeded = (run: Fields) =>
    Array.isArray(run.results) && objects(run.invocations).every((call) => call.executionSuccessful !== false);
  for (const run of runs) {
    const listed = objects(fields(fields(run.tool).driver).rules);
    const rules = new Map(listed.map((rule) => [rule.id, rule]));
    const results = objects(run.results).filter(({ kind }) => kind !== 'pass' && kind !== 'notApplicable');
    for (const result of results.slice(0, MOST_ROWS + 1 - findings.length)) {
      const rule = fields(typeof result.ruleIndex === 'number' ? listed[result.ruleIndex] : rules.get(result.ruleId));
      const message = text(fields(result.message).text);
      // SARIF has no fields for these. Trivy writes them as lines of the message.
      const line = (name: string) => word(new RegExp(`^${name}: (.*)`, 'm').exec(message)?.[1]);
      const level = word(result.level ?? fields(rule.defaultConfiguration).level ?? 'warning');
      const score = Number(word(fields(rule.properties)['security-severity']));
      findings.push({
        id: word(result.ruleId ?? rule.id),
        severity: line('Severity') ? severity(line('Severity')) : sarifSeverity(score, level),
        package: `${line('Package')} ${line('Installed Version')}`.trim(),
        fix: line('Fixed Version'),
        summary: sentence(fields(rule.shortDescription).text ?? message),
      });
    }
  }
  const isReport = findings.length > 0 || (runs.length > 0 && runs.every(succeeded));
  return { format: 'SARIF', findings: isReport ? findings : undefined, hasFailed: !runs.every(succeeded) };
}

/** By the CVSS score if there is one, and else by the level. */
function sarifSeverity(score: number, level: string): Severity {
  if (score > 0) return score >= 9 ? 'critical' : score >= 7 ? 'high' : score >= 4 ? 'medium' : 'low';
  return entry<Severity>({ error: 'high', warning: 'medium', note: 'low' }, level) ?? 'unknown';
}
