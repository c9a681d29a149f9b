// A real OpenLDAP and the real `oidc-provider`, as `tests/setup` installs them. They end with the nodes' test.
import { expect, type Page } from '@playwright/test';
import { execFileSync, spawn } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Nodes } from './mesh';
import { TOOLS } from './security';
import type { Site } from './site';

const SUFFIX = 'dc=example,dc=org';
export const PEOPLE = `ou=people,${SUFFIX}`;
export const READER = `cn=reader,${SUFFIX}`;
export const groupDn = (name: string) => `cn=${name},ou=groups,${SUFFIX}`;
export const CLIENT_SECRET = 'the s3cret+/=';

/** Makes `root.pem`, and `server.pem` with `server.key` for 127.0.0.1. Returns the root. */
function makeCertificates(cwd: string): string {
  const request = 'req -x509 -days 2 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes';
  const server = '-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:false -CA root.pem -CAkey root.key';
  for (const [name, more] of [
    ['root', ''],
    ['server', server],
  ]) {
    const line = `${request} -subj /CN=${name} -keyout ${name}.key -out ${name}.pem ${more}`;
    execFileSync('openssl', line.trim().split(' '), { cwd, stdio: 'pipe' });
  }
  return readFileSync(join(cwd, 'root.pem'), 'utf8');
}

function serve(nodes: Nodes, cwd: string, program: string, ...words: string[]) {
  const server = spawn(program, words, { cwd, stdio: 'ignore' });
  nodes.atEnd(() => server.kill('SIGKILL'));
}

/** ada is in devs, and devs is in staff. Each password is the name with `-pw`. */
export async function startDirectory(nodes: Nodes) {
  const { folder, port } = nodes.machine('directory');
  const [url, root] = [`ldap://127.0.0.1:${port}`, makeCertificates(folder)];
  mkdirSync(join(folder, 'db'));
  const settings = [
    ...['core', 'cosine', 'inetorgperson'].map((schema) => `include /etc/ldap/schema/${schema}.schema`),
    'modulepath /usr/lib/ldap',
    'moduleload back_mdb.la',
    'moduleload memberof.la',
    'TLSCertificateFile server.pem',
    'TLSCertificateKeyFile server.key',
    'database mdb',
    `suffix "${SUFFIX}"`,
    `rootdn "cn=admin,${SUFFIX}"`,
    'rootpw admin-pw',
    'directory db',
    'overlay memberof',
    'access to attrs=userPassword by anonymous auth',
    'access to * by users read',
  ];
  writeFileSync(join(folder, 'slapd.conf'), `${settings.join('\n')}\n`);
  serve(nodes, folder, '/usr/sbin/slapd', '-d', '0', '-f', 'slapd.conf', '-h', url);

  const run = (program: string, input = '') =>
    execFileSync(program, ['-x', '-H', url, '-D', `cn=admin,${SUFFIX}`, '-w', 'admin-pw'], { input, stdio: 'pipe' });
  const person = (name: string) =>
    `dn: uid=${name},${PEOPLE}\nobjectClass: inetOrgPerson\ncn: ${name}\nsn: ${name}\nmail: ${name}@example.org\nuserPassword: ${name}-pw`;
  const entries = [
    `dn: ${SUFFIX}\nobjectClass: dcObject\nobjectClass: organization\no: Example`,
    ...['people', 'groups'].map((unit) => `dn: ou=${unit},${SUFFIX}\nobjectClass: organizationalUnit`),
    `dn: ${READER}\nobjectClass: person\nsn: reader\nuserPassword: reader-pw`,
    ...['ada', 'bob'].map(person),
    `dn: ${groupDn('devs')}\nobjectClass: groupOfNames\nmember: uid=ada,${PEOPLE}`,
    `dn: ${groupDn('R&D\\, Köln')}\nobjectClass: groupOfNames\nmember: uid=ada,${PEOPLE}`,
    `dn: ${groupDn('staff')}\nobjectClass: groupOfNames\nmember: ${groupDn('devs')}`,
  ];
  await expect(() => run('ldapwhoami')).toPass({ intervals: [50], timeout: 60_000 });
  run('ldapadd', entries.join('\n\n'));
  return { url, root, remove: (name: string) => run('ldapdelete', `uid=${name},${PEOPLE}\n`) };
}

/** Its client is `portolan`. olga is in the group `operators`, and any password is hers. */
export async function startProvider(nodes: Nodes, page: Page, sites: Site[]) {
  const { folder, port } = nodes.machine('provider');
  const [issuer, root] = [`https://127.0.0.1:${port}`, makeCertificates(folder)];
  const state = {
    issuer,
    port,
    certificate: 'server.pem',
    key: 'server.key',
    redirect_uris: sites.map(({ url }) => `${url}/c/oidc/callback`),
    people: {
      olga: { preferred_username: 'olga', name: 'Olga Nowak', email: 'olga@example.org', groups: ['operators'] },
    },
  };
  writeFileSync(join(folder, 'state.json'), JSON.stringify(state));
  serve(nodes, folder, join(TOOLS, 'oidc-provider'), 'state.json');
  // Its pages import a font from another host.
  await page.context().route(
    ({ hostname }) => hostname !== '127.0.0.1',
    (route) => route.fulfill({ contentType: 'text/css' }),
  );
  await expect(() => page.request.get(`${issuer}/jwks`)).toPass({ intervals: [100], timeout: 120_000 });
  /** A token with these claims, as a CI system issues it. */
  const mint = async (data: object) => (await page.request.post(`${issuer}/mint`, { data })).text();
  return { issuer, root, mint };
}
