// Real cosign and real Trivy, as `tests/setup` installs them, and the images and databases of `tests/scanning`.
import { expect } from '@playwright/test';
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { PASSWORD, type Site } from './site';

export const TOOLS = join(process.env.PORTOLAN_TOOLS ?? join(homedir(), '.cache/portolan/tools'), 'bin');
const run = promisify(execFile);

/** The setting of a site that scans. Other sites have no scanner. */
export const WITH_TRIVY = `scan.trivy = "${TOOLS}/trivy"`;

/** `tests/scanning/push` says what Trivy finds in each. Returns the digest. */
export async function pushScannable(
  site: Site,
  what: 'vulnerable' | 'clean' | 'debian' | 'testing' | 'database',
  name: string,
) {
  const env = { ...process.env, LOGIN: `admin:${PASSWORD}` };
  const salt = what === 'database' ? [] : [name];
  return (await run('../../tests/scanning/push', [site.url, what, name, ...salt], { env })).stdout.trim();
}

export const DATABASE = 'tools/trivy-db:2';

/** Pushes the vulnerability database. It is used once the setting `scanner_database` names it. */
export async function pushDatabase(site: Site) {
  await site.api('POST', '/projects', { project_name: 'tools' });
  await pushScannable(site, 'database', DATABASE);
}

/** The API's path of an image such as `shop/till:1`. */
export const artifactPath = (name: string) =>
  name.replace(/^(.*?)\/(.*?)[:@](.*)/, '/projects/$1/repositories/$2/artifacts/$3');

/** Waits until a site knows a verdict on each image. */
export async function scanned(site: Site, ...names: string[]) {
  for (const name of names) {
    const scans = () => site.api('GET', `/mesh${artifactPath(name)}/scans`).catch(String);
    await expect.poll(scans, { message: name, timeout: 120_000 }).toMatchObject([{ verdict: expect.anything() }]);
  }
}

/** A new cosign key. It signs without any service. */
export async function makeSigner(site: Site) {
  const cwd = mkdtempSync(join(site.folder, 'cosign-'));
  const env = { HOME: cwd, COSIGN_PASSWORD: '', COSIGN_YES: 'true' };
  const cosign = (line: string) => run(`${TOOLS}/cosign`, line.split(' '), { cwd, env });
  await Promise.all([
    cosign('generate-key-pair'),
    cosign('signing-config create --out no-services.json'),
    cosign('trusted-root create --out no-root.json'),
  ]);
  const offline = '--signing-config no-services.json --trusted-root no-root.json';
  const login = `--registry-username admin --registry-password ${PASSWORD}`;
  return {
    publicKey: readFileSync(join(cwd, 'cosign.pub'), 'utf8'),
    sign: (repository: string, digest: string) =>
      cosign(`sign --key cosign.key ${offline} ${login} ${site.host}/${repository}@${digest}`),
  };
}
