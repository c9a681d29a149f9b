// A small company: three sites, an upstream, people and images. Every page has something to show in it.
import { expect } from '@playwright/test';
import { attach, pull, pushImage, pushIndex, type Image } from './images';
import type { Nodes } from './mesh';
import { DATABASE, makeSigner, pushDatabase, pushScannable, scanned, WITH_TRIVY } from './security';
import { PASSWORD, type Site } from './site';

export interface Sample {
  /** The first site, and the only authority. */
  office: Site;
  /** `shop-hamburg`, which has pulled `shop/till:1.5`. */
  shop: Site;
  /** `plant-porto`, which holds only the projects `library` and `plant`. */
  plant: Site;
  /** A registry outside the mesh, cached by the project `hub`. */
  upstream: Site;
}

/** `text` goes into every field that takes free text. */
export async function makeSample(nodes: Nodes, text?: string): Promise<Sample> {
  const [office, upstream] = await Promise.all([nodes.first(WITH_TRIVY), nodes.first()]);
  const say = (ordinary: string) => text ?? ordinary;

  await office.api('POST', '/projects', { project_name: 'shop', storage_limit: 64 * 2 ** 20 });
  await office.api('POST', '/projects', { project_name: 'plant' });
  for (const [username, realname] of [
    ['ana', 'Ana Ferreira'],
    ['ben', 'Ben Okafor'],
  ]) {
    const email = `${username}@example.org`;
    await office.api('POST', '/users', {
      username,
      email,
      realname: say(realname),
      comment: text?.slice(0, 30),
      password: PASSWORD,
    });
  }
  // Ana administers the project shop. Ben is a member of nothing.
  await office.api('POST', '/projects/shop/members', { role_id: 1, member_user: { username: 'ana' } });
  await office.api('POST', '/usergroups', { group_name: say('store-engineers'), group_type: 2 });
  await office.api('POST', '/projects/shop/webhook/policies', {
    name: say('chat'),
    url: 'https://chat.example/hooks/1',
    event_types: ['PUSH_ARTIFACT', 'SCANNING_FAILED'],
    enabled: false,
  });
  await office.api('POST', '/labels', {
    name: say('approved'),
    description: say('Ready for shops'),
    color: '#1d7a46',
    scope: 'g',
  });
  const pulls = [{ resource: 'repository', action: 'pull' }];
  await office.api('POST', '/mesh/roles', {
    name: 'puller',
    description: say('Pulls, and nothing else'),
    permissions: pulls,
  });
  await office.api('POST', '/robots', {
    name: 'deploy',
    description: say('Pulls at the tills'),
    level: 'project',
    duration: 90,
    permissions: [{ kind: 'project', namespace: 'shop', access: pulls }],
  });
  await office.api('POST', '/registries', {
    name: 'public-hub',
    description: say('Base images'),
    type: 'docker-registry',
    url: upstream.url,
  });
  await office.api('POST', '/projects', { project_name: 'hub', registries: ['public-hub'], public: true });

  await pushImages(office, say);
  await office.api('POST', '/projects/shop/retention-rules', {
    name: 'last-ten',
    newest: 10,
    labels: [say('approved')],
  });
  await office.api('POST', '/projects/shop/immutable-rules', { name: 'releases', tags: ['release-*'] });
  await pushImage(upstream, 'library/nginx:1.27', { steps: [['ADD nginx.tar /', 400_000]] });
  const shop = await nodes.join(office, 'shop-hamburg', { labels: { region: 'north', uplink: 'harbour-1' } });
  const plant = await nodes.join(office, 'plant-porto', { labels: { region: 'west' }, projects: ['library', 'plant'] });
  await pull(office, 'hub/library/nginx', '1.27');
  await pull(office, 'hub/library/nginx', '1.27');
  await shop.learns('/v2/shop/till/manifests/1.5');
  await pull(shop, 'shop/till', '1.5');
  return { office, shop, plant, upstream };
}

/** Adds the project `release` with signed and scanned images, and gates. It changes the whole mesh: not for the shared sample. */
export async function addSecurity({ office, upstream }: Sample, text?: string) {
  const say = (ordinary: string) => text ?? ordinary;
  await office.api('POST', '/projects', { project_name: 'release' });
  await office.api('POST', '/projects/release/members', { role_id: 1, member_user: { username: 'ana' } });
  const { project_id } = await office.api('GET', '/projects/release');
  await pushDatabase(office);
  await office.api('PUT', '/configurations', { scanner_database: DATABASE });
  const [ci, old, good, , denied] = await Promise.all([
    makeSigner(office),
    pushScannable(office, 'vulnerable', 'release/kiosk:1.0'),
    pushScannable(office, 'clean', 'release/kiosk:1.1'),
    pushScannable(office, 'debian', 'release/backup:7'),
    pushImage(office, 'plant/press:6'),
  ]);
  await Promise.all([old, good].map((digest) => ci.sign('release/kiosk', digest)));

  const own = { scope: 'p', project_id };
  const key = { material: ci.publicKey, description: say('Signs in the release pipeline') };
  await office.api('POST', '/mesh/trust-entries', { name: 'ci', ...key, ...own });
  await office.api('POST', '/mesh/trust-entries', {
    name: 'vendor',
    description: say('Base images of our supplier'),
    identity: 'https://ci.example.org/base/*',
    issuer: 'https://login.example.org',
    scope: 'g',
  });
  await office.api('POST', '/mesh/gates', {
    name: 'base-images',
    description: say('Only what the supplier built'),
    signed: ['vendor'],
    repositories: ['base/**'],
    scope: 'g',
  });
  const rules = { signed: ['ci'], severity: 'critical', fixable: true, hold: true, mode: 'enforce' };
  await office.api('POST', '/mesh/gates', { name: 'releases', description: say('For shops'), ...rules, ...own });
  await office.api('POST', '/mesh/projects/release/exceptions', {
    name: 'busybox',
    cve: 'CVE-2099-0002',
    repository: 'kiosk',
    until: '30d',
    reason: say('The kiosk has no shell'),
  });
  await office.api('PUT', `/mesh/denials/${denied.digest}`, { reason: say('Holds a leaked key') });
  const names = ['release/kiosk:1.0', 'shop/till:1.5', 'plant/press:6'].map((name) => `${office.host}/${name}`);
  const images = [...names, say('quay.io/prometheus/node-exporter:v1.8.2')].map((image) => ({ image }));
  await office.api('PUT', '/mesh/node/image-sets/cluster', { images, platforms: ['linux/amd64'] });
  await office.api('PUT', '/mesh/node/image-sets/build-host', { images: [images[1]], interval_seconds: 1 });
  await pushScannable(office, 'clean', 'release/kiosk:1.2');
  await scanned(office, 'release/kiosk:1.0', 'release/kiosk:1.1', 'release/backup:7');
  await office.api('POST', '/scanners', {
    name: 'grype',
    description: say('A second opinion'),
    url: upstream.url,
    disabled: true,
  });
}

async function pushImages(site: Site, say: (ordinary: string) => string) {
  const till = (version: string, architecture?: string): Image => ({
    architecture,
    steps: [
      ['ADD debian-bookworm.tar /', 900_000],
      [say('RUN apt-get install -y libssl3 ca-certificates'), 300_000],
      [`COPY till-${version} /usr/bin/till`, 150_000],
    ],
    config: {
      User: say('till'),
      Entrypoint: [say('/usr/bin/till')],
      Env: [`TILL_VERSION=${version}`, `GREETING=${say('Welcome')}`],
      ExposedPorts: { '8080/tcp': {} },
      Labels: { [say('maintainer')]: say('Store engineering') },
    },
    annotations: { 'org.opencontainers.image.description': say('The till of all shops') },
  });
  await pushImage(site, 'shop/till:1.4', till('1.4'));
  await pushImage(site, 'shop/till:latest', till('1.4'));
  const newest = await pushImage(site, 'shop/till:1.5', till('1.5'));
  await pushImage(site, 'shop/till:latest', till('1.5'));
  const platforms = [
    await pushImage(site, 'shop/tools/scale', till('2.0')),
    await pushImage(site, 'shop/tools/scale', till('2.0', 'arm64')),
  ];
  await pushIndex(site, 'shop/tools/scale:2.0', platforms);
  await pushImage(site, 'library/alpine:3.21');
  await pushImage(site, 'plant/press:7');
  await site.api('PUT', '/projects/shop/repositories/till', { description: say('The till of all shops') });

  await attach(site, 'shop/till', newest, 'application/spdx+json', {
    spdxVersion: 'SPDX-2.3',
    name: say('till'),
    packages: [
      { name: 'libssl3', versionInfo: '3.0.11', licenseConcluded: 'Apache-2.0' },
      { name: say('zlib1g'), versionInfo: say('1.2.13'), licenseConcluded: say('Zlib') },
    ],
  });
  await attach(site, 'shop/till', newest, 'application/vnd.cyclonedx+json', {
    bomFormat: 'CycloneDX',
    specVersion: '1.5',
    components: [{ 'bom-ref': 'ssl', name: 'libssl3', version: '3.0.11' }],
    vulnerabilities: [
      {
        id: 'CVE-2023-5678',
        description: say('Slow generation of DH keys'),
        ratings: [{ severity: 'medium' }],
        affects: [{ ref: 'ssl' }],
      },
    ],
  });
  await attach(site, 'shop/till', newest, 'application/vnd.dev.sigstore.bundle.v0.3+json', {
    mediaType: 'application/vnd.dev.sigstore.bundle.v0.3+json',
    verificationMaterial: { publicKey: { hint: say('release-key') } },
  });
}

/** Adds replication policies and a rule for an outside registry, each with something to show. Not for the shared sample. */
export async function addReplication({ office }: Sample, text?: string) {
  const { project_id } = await office.api('GET', '/projects/shop');
  const description = text ?? 'Releases for the tills';
  const own = { scope: 'p', project_id, description };
  const create = (policy: object) => office.api('POST', '/mesh/policies', policy);
  await expect.poll(async () => (await office.api('GET', '/mesh/sites')).level).toBeGreaterThanOrEqual(2);
  await create({ name: 'releases', repositories: ['till'], sites: ['region=north'], monthly_bytes: '50GB', ...own });
  await create({ name: 'tools', repositories: ['tools/**'], monthly_bytes: '1MB', ...own });
  await create({ name: 'two-copies', projects: ['library'], min_copies: 2, description, scope: 'g' });
  await office.run('replication', 'policy', 'edit', 'releases', '--project', 'shop', '--rate', '20Mbit/s');
  await office.run('replication', 'policy', 'status', 'releases', '--project', 'shop', '--wait');
  const rule = { from: 'public-hub', repositories: 'library/nginx', dest_namespace: 'library', description };
  await office.api('POST', '/replication/policies', { name: 'base-images', ...rule });
  await office.run('replication', 'rule', 'run', 'base-images', '--wait');
}

/** Adds a directory and a provider, which nobody asks, with a group, a workload trust and a key. Not for the shared sample. */
export async function addIdentity({ office }: Sample, text?: string) {
  const common = { description: text ?? 'Everybody at headquarters', disabled: true };
  const issuer = 'https://127.0.0.1:1';
  await expect.poll(async () => (await office.api('GET', '/mesh/sites')).level).toBeGreaterThanOrEqual(2);
  await office.api('POST', '/identity/directories', {
    name: 'corp',
    servers: ['ldaps://127.0.0.1:1'],
    base_dn: 'dc=example,dc=org',
    ...common,
  });
  await office.api('POST', '/identity/providers', {
    name: 'company',
    issuer,
    client_id: 'portolan',
    admin_groups: [text ?? 'admins'],
    ...common,
  });
  await office.api('POST', '/identity/workloads', {
    name: 'builds',
    issuer,
    audience: 'registry',
    claims: [`ref=${text?.replace('*', '') ?? 'main'}`],
    robot: 'shop+deploy',
    ...common,
  });
  await office.api('POST', '/usergroups', {
    group_name: 'operators',
    source: 'oidc/company',
    source_group: text ?? 'operators',
  });
  await office.api('POST', '/mesh/users/1/keys', { name: 'laptop', projects: ['shop'] });
}

export const LONG_TAG = 'a94a8fe5ccb19ba61c4c0873d391e987982fbbd3';
export const LONG_USER = 'maximiliane.von.hohenberg_schwarzenfeld@engineering.example.org';

/** Adds a tag and a user whose names have no place to break, wherever tags and users are listed. Not for the shared sample. */
export async function addLongNames({ office }: Sample) {
  await office.api('POST', '/users', { username: LONG_USER, email: LONG_USER, realname: 'Max', password: PASSWORD });
  await office.api('POST', '/projects/shop/members', { role_id: 1, member_user: { username: LONG_USER } });
  const asUser = Object.create(office, {
    request: { value: (path: string, init?: RequestInit) => office.request(path, init, `${LONG_USER}:${PASSWORD}`) },
  });
  for (const build of ['1', '2']) await pushImage(asUser, `shop/till:${LONG_TAG}`, { annotations: { build } });
  const deleted = await pushImage(asUser, `shop/till:${LONG_TAG}0`, { annotations: { build: '3' } });
  await asUser.api('DELETE', `/projects/shop/repositories/till/artifacts/${deleted.digest}`);
  const blocked = await pushImage(asUser, `shop/till:${LONG_TAG}1`, { annotations: { build: '4' } });
  await office.api('PUT', `/mesh/denials/${blocked.digest}`, { reason: 'A wrong build' });
  await pushImage(office, `release/kiosk:${LONG_TAG}`);
}
