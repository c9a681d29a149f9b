// Repositories, images, conflicts and deleted content, as their users meet them.
import type { Page } from '@playwright/test';
import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, follow, open, settled, test } from './kit';
import { attach, pull, pushBlob, pushImage, pushIndex, pushManifest, type Descriptor } from './kit/images';
import type { Site } from './kit/site';

const CONFIG = 'application/vnd.oci.image.config.v1+json';
const MARKUP = '<img src=x onerror=alert(1)>';

const short = ({ digest }: Descriptor) => digest.slice(7, 19);
const row = (page: Page, text: string | RegExp) => page.getByRole('main').getByRole('row').filter({ hasText: text });
const press = (page: Page, name: string) => page.getByRole('button', { name, exact: true }).click();
const agree = (page: Page, name: string) => page.getByRole('dialog').getByRole('button', { name }).click();

async function view(page: Page, name: string) {
  const tab = page.getByRole('navigation', { name: 'Views' }).getByRole('link', { name });
  await tab.click();
  await expect(tab).toHaveAttribute('aria-current', 'page');
  await settled(page);
}

/** What a pull of a tag gets at a site; null if it fails. */
async function digestAt(site: Site, name: string) {
  const response = await site.request(`/v2/${name.replace(':', '/manifests/')}`, { method: 'HEAD' });
  return response.headers.get('docker-content-digest');
}

test('a member looks into an image and compares two tags', async ({ page, sample: { office } }) => {
  const main = page.getByRole('main');
  await open(page, office, '/images/shop/till', 'ana');
  await view(page, 'Artifacts');
  await expect(row(page, '1.5')).toContainText('Has a signature');
  await expect(row(page, /1\.4/)).not.toContainText('Has a signature');

  await view(page, 'Compare');
  await main.getByLabel('From tag').fill('1.4');
  await main.getByLabel('To tag').fill('1.5');
  await press(page, 'Compare');
  await expect(main).toContainText(/An update downloads\s*146\sKiB/);
  await expect(row(page, 'debian-bookworm')).toContainText('Kept');
  await expect(row(page, 'COPY till-1.4')).toContainText('Removed');
  await expect(row(page, 'COPY till-1.5')).toContainText('Added');
  await expect(row(page, 'Variable')).toHaveText(/TILL_VERSION\s*1\.4\s*1\.5/);

  await view(page, 'Tags');
  await main.getByRole('link', { name: '1.5', exact: true }).click();
  await expect(main).toContainText(`docker pull ${office.host}/shop/till@${await digestAt(office, 'shop/till:1.5')}`);
  await expect(main).toContainText('8080/tcp');
  await view(page, 'Layers');
  await expect(main).toContainText(/Only in this image\s*146\sKiB/);
  await view(page, 'Build');
  await expect(row(page, 'apt-get')).toContainText(/293\sKiB/);
  await view(page, 'Signatures');
  await expect(main).toContainText('No trusted signer has signed this image.');
  await view(page, 'Attached');
  await expect(row(page, 'application/spdx+json')).toContainText('SBOM');
  await view(page, 'Packages');
  await expect(row(page, 'libssl3')).toHaveCount(1);
  await main.getByRole('searchbox').fill('zlib');
  await expect(main.getByRole('row')).toHaveText([/Package/, /zlib1g\s*1\.2\.13/]);
  await view(page, 'Findings');
  await expect(row(page, 'CVE-2023-5678')).toContainText(/Medium\s*libssl3 3\.0\.11/);
  await view(page, 'Manifest');
  await expect(main.getByRole('group', { name: 'Manifest' })).toContainText('"schemaVersion": 2');

  await open(page, office, '/images/shop/till@1.4?tab=findings', 'ana');
  await expect(main).toContainText('That does not mean that it is clean.');
  await expect(main).toContainText('oras attach');
});

test('SBOMs and reports are found in every wrapping, for their platform only', async ({ page, sample: { office } }) => {
  const repository = 'library/wrapped';
  const [amd, arm] = [
    await pushImage(office, repository),
    await pushImage(office, repository, { architecture: 'arm64' }),
  ];
  const config = await pushBlob(office, repository, CONFIG, {});
  const holding = async (name: string, type: string, document: object) =>
    pushManifest(office, name, { config, layers: [await pushBlob(office, repository, type, document)] });
  const envelope = (predicate: object) => ({
    payloadType: 'application/vnd.in-toto+json',
    payload: Buffer.from(JSON.stringify({ predicate })).toString('base64'),
  });
  const spdx = (name: string) => ({ spdxVersion: 'SPDX-2.3', packages: [{ name }] });
  const trivy = (VulnerabilityID: string, Severity: string) => ({
    SchemaVersion: 2,
    Results: [{ Vulnerabilities: [{ VulnerabilityID, Severity, PkgName: 'curl', FixedVersion: '8.9' }] }],
  });

  const buildKit = await holding(repository, 'application/vnd.in-toto+json', { predicate: spdx('by-buildkit') });
  const index = await pushIndex(office, `${repository}:1`, [
    amd,
    arm,
    {
      ...buildKit,
      platform: { os: 'unknown', architecture: 'unknown' },
      annotations: { 'vnd.docker.reference.digest': arm.digest, 'vnd.docker.reference.type': 'attestation-manifest' },
    },
  ]);
  await attach(office, repository, index, 'application/vnd.dev.sigstore.bundle.v0.3+json', {
    dsseEnvelope: envelope({ bomFormat: 'CycloneDX', components: [{ name: 'app', components: [{ name: 'größe' }] }] }),
  });
  const cosign = envelope({ scanner: { result: trivy('CVE-by-cosign', 'LOW') } });
  await holding(`${repository}:${index.digest.replace(':', '-')}.att`, 'application/vnd.dsse.envelope.v1+json', cosign);
  await attach(office, repository, arm, 'application/json', trivy('CVE-by-trivy', 'HIGH'));
  await attach(office, repository, arm, 'application/sarif+json', {
    runs: [
      {
        tool: { driver: { rules: [{ id: 'CVE-by-sarif', properties: { 'security-severity': '9.8' } }] } },
        results: [{ ruleId: 'CVE-by-sarif', level: 'error', message: { text: 'Package: musl' } }],
      },
    ],
  });

  const rows = page.getByRole('main').getByRole('row');
  await open(page, office, `/images/${repository}@1`, null);
  await expect(page.getByRole('table', { name: 'Platforms' }).getByRole('row')).toHaveText([/./, /amd64/, /arm64/]);
  await view(page, 'Packages');
  await expect(rows).toHaveText([/Package/, /app/, /größe/]);
  await page.getByRole('combobox', { name: 'Platform' }).selectOption('linux/arm64');
  await expect(rows).toHaveText([/Package/, /app/, /by-buildkit/, /größe/]);
  await view(page, 'Findings');
  await expect(rows).toHaveText([/Finding/, /by-sarif.*Critical\s*musl/s, /by-trivy.*High.*8\.9/s, /by-cosign.*Low/s]);

  await pushIndex(office, `${repository}:2`, [amd]);
  await open(page, office, `/images/${repository}?tab=compare&a=1&b=2`, null);
  await expect(page.getByText('Both tags name the same image.')).toBeVisible();
  await page.getByRole('combobox', { name: 'Platform' }).selectOption('linux/arm64');
  await expect(page.getByText('2 has no image for linux/arm64.')).toBeVisible();
});

test('reports are read as their makers mean them, and a failed scan is not a clean one', async ({
  page,
  sample: { office },
}) => {
  const [repository, rows] = ['plant/reports', page.getByRole('main').getByRole('row')];
  const image = await pushImage(office, `${repository}:1`);
  await attach(office, repository, image, 'application/sarif+json', {
    runs: [{ invocations: [{ executionSuccessful: false }] }],
  });
  await open(page, office, `/images/${repository}@1?tab=findings`);
  await expect(page.getByText('its scan failed')).toBeVisible();
  await expect(page.getByText(/list no findings/)).toHaveCount(0);

  const rules = [{ id: 'rated-low', properties: { 'security-severity': '9.8' } }, { id: 'by-default' }];
  const results = [
    { ruleIndex: 0, message: { text: 'Severity: LOW' } },
    { ruleId: 'by-default' },
    { ruleId: 'passed', kind: 'pass' },
  ];
  await attach(office, repository, image, 'application/sarif+json', {
    runs: [{ tool: { driver: { rules } }, results }],
  });
  await attach(office, repository, image, 'application/vnd.cyclonedx+json', {
    bomFormat: 'CycloneDX',
    components: ['@angular', '@babel'].map((group) => ({ group, name: 'core', version: '7' })),
    vulnerabilities: [{ id: 'dismissed', analysis: { state: 'not_affected' } }],
  });
  await expect(rows).toHaveText([/Finding/, /by-default.*Medium/s, /rated-low.*Low/s]);
  await view(page, 'Packages');
  await expect(rows).toHaveText([/Package/, /@angular\/core/, /@babel\/core/]);
});

test('hostile and malformed content stays text, and breaks no view', async ({ page, sample: { office } }) => {
  const [main, repository] = [page.getByRole('main'), 'plant/hostile'];
  const odd = [null, 7, [], { toString: 1 }, 'constructor'];
  const layer = await pushBlob(office, repository, 'application/vnd.oci.image.layer.v1.tar', Buffer.from('layer'));
  const withConfig = async (tag: string, config: object) =>
    pushManifest(office, `${repository}:${tag}`, {
      config: await pushBlob(office, repository, CONFIG, config),
      layers: [layer, layer],
      annotations: { [MARKUP]: MARKUP },
    });
  const image = await withConfig('odd', {
    os: odd[3],
    config: { Env: [...odd, `A=${MARKUP}`, `A=${MARKUP}`], Entrypoint: odd, Labels: odd, ExposedPorts: 'x', User: odd },
    history: [...odd, { created_by: MARKUP, created: '+999999-01-01' }],
  });
  await withConfig('broken', Buffer.from('{"config":'));
  await withConfig('deep', Buffer.from(`{"config":${'['.repeat(50_000)}${']'.repeat(50_000)}}`));
  const many = Array.from({ length: 60_000 }, (_, index) => ({ name: `p${index}` }));
  for (const document of [
    { spdxVersion: 1, packages: [...odd, { name: MARKUP, versionInfo: odd[3], externalRefs: odd }, ...many] },
    { bomFormat: 'CycloneDX', components: 'x', vulnerabilities: [...odd, { id: MARKUP, ratings: odd, affects: odd }] },
    { runs: [...odd, { tool: odd, results: [{ ruleId: odd[3], level: 'constructor', message: odd }] }] },
    { payload: '%%%' },
    Buffer.from(`${'{"predicate":'.repeat(100)}1${'}'.repeat(100)}`),
    Buffer.from('<script>alert(1)</script>'),
  ]) {
    await attach(office, repository, image, 'application/spdx+json', document);
  }

  await open(page, office, `/images/${repository}@odd`);
  await expect(main.getByRole('definition').filter({ hasText: MARKUP })).toHaveCount(2);
  await view(page, 'Packages');
  await expect(main.getByText('was not read')).toHaveCount(2);
  await expect(main.getByText('The documents hold more than this page shows.')).toBeVisible();
  await main.getByRole('searchbox').fill('onerror');
  await expect(row(page, MARKUP)).toBeVisible();
  await view(page, 'Findings');
  await expect(row(page, MARKUP)).toContainText('Unrated');
  for (const tag of ['odd', 'deep', 'broken']) {
    await open(page, office, `/images/${repository}@${tag}`);
    for (const name of ['Layers', 'Build', 'Manifest', 'Overview']) {
      await view(page, name);
      await expect(main.locator('img, [data-failed]')).toHaveCount(0);
    }
  }
  await expect(main).toContainText('Its configuration can’t be shown');
  await open(page, office, `/images/${repository}?tab=compare&a=odd&b=broken`);
  await expect(main).toContainText('the two are not compared');
});

test('a Helm chart shows its files as text', async ({ page, sample: { office } }, { outputDir }) => {
  const files = { 'Chart.yaml': 'name: till\nversion: 1.0.0', 'README.md': MARKUP, 'values.yaml': 'replicas: 3' };
  mkdirSync(join(outputDir, 'till'), { recursive: true });
  for (const [name, text] of Object.entries(files)) writeFileSync(join(outputDir, 'till', name), text);
  const archive = execFileSync('tar', ['-cz', '-C', outputDir, 'till']);
  await pushManifest(office, 'plant/chart:1.0.0', {
    config: await pushBlob(office, 'plant/chart', 'application/vnd.cncf.helm.config.v1+json', { name: 'till' }),
    layers: [await pushBlob(office, 'plant/chart', 'application/vnd.cncf.helm.chart.content.v1.tar+gzip', archive)],
  });
  await open(page, office, '/images/plant/chart@1.0.0');
  await expect(page.getByText(`helm pull oci://${office.host}/plant/chart --version 1.0.0`)).toBeVisible();
  await view(page, 'Chart');
  await expect(page.getByRole('group', { name: 'Readme' })).toHaveText(MARKUP);
  await expect(page.getByRole('group', { name: 'Values' })).toHaveText('replicas: 3');
});

test('tags and images are changed, deleted and brought back', async ({ page, sample: { office } }) => {
  const main = page.getByRole('main');
  const live = () => digestAt(office, 'shop/door:live');
  const first = await pushImage(office, 'shop/door:live', { steps: [['first', 100]] });
  await open(page, office, '/images/shop/door', 'ana');
  await expect(row(page, 'live')).toContainText(short(first));
  const second = await pushImage(office, 'shop/door:live', { steps: [['second', 100]] });
  await expect(row(page, 'live'), 'a push appears without a reload').toContainText(short(second));

  await press(page, 'Edit description');
  await page.getByRole('dialog').getByRole('textbox').fill('Opens at nine');
  await agree(page, 'Save');
  await expect(main.getByText('Opens at nine')).toBeVisible();
  await press(page, 'Delete the tag live');
  await agree(page, 'Delete');
  await expect.poll(live).toBeNull();
  await press(page, 'Undo');
  await expect.poll(live).toBe(second.digest);

  await view(page, 'Artifacts');
  await main.getByLabel('Only without a tag').check();
  await expect(main.getByRole('row')).toHaveText([/Digest/, new RegExp(short(first))]);

  await open(page, office, '/images/shop/door@live?tab=history', 'ana');
  await expect(row(page, 'Tag deleted')).toContainText('ana');
  await press(page, `Restore ${short(first)}`);
  await agree(page, 'Restore');
  await expect(row(page, 'Current')).toContainText(short(first));
  expect(await live()).toBe(first.digest);

  await view(page, 'Overview');
  // The history and the image are loaded apart, and the new tag goes to the image that is shown.
  await expect(main).toContainText(`shop/door@${first.digest}`);
  await press(page, 'Add tag');
  await page.getByRole('dialog').getByLabel('Name').fill('stable');
  await agree(page, 'Add tag');
  await expect(row(page, 'stable')).toBeVisible();
  await press(page, 'Delete this image');
  await agree(page, 'Delete');
  await expect(main.getByText('This repository has no tags.')).toBeVisible();
  expect(await live()).toBeNull();

  await open(page, office, '/deleted');
  await expect(row(page, `shop/door@${short(first)}`)).toContainText(`ana at ${office.name}`);
  await press(page, `Restore shop/door@${short(first)}`);
  await expect(page.getByText(/shop\/door@\w+ is back, with the tags live, stable/)).toBeVisible();
  await pull(office, 'shop/door', 'stable');
  expect(await live()).toBe(first.digest);

  await open(page, office, '/images/shop/door');
  await press(page, 'Delete repository');
  await page.getByLabel('Type shop/door to confirm').fill('shop/door');
  await agree(page, 'Delete');
  await expect(main.getByRole('heading', { name: 'shop', exact: true })).toBeVisible();
  expect(await live()).toBeNull();
});

test('a single node with 10,000 tags lists, searches, sorts and restores them', async ({ page, nodes }) => {
  const site = await nodes.first();
  const image = await pushImage(site, 'library/many');
  const body = await (await site.request(`/v2/library/many/manifests/${image.digest}`)).text();
  for (let hundred = 0; hundred < 100; hundred++) {
    const tags = Array.from({ length: 100 }, (_, one) => `tag=v${String(hundred * 100 + one).padStart(4, '0')}`);
    const put = { method: 'PUT', headers: { 'content-type': image.mediaType }, body };
    expect((await site.request(`/v2/library/many/manifests/${image.digest}?${tags.join('&')}`, put)).status).toBe(201);
  }
  const main = page.getByRole('main');
  await open(page, site, '/images/library/many');
  await expect(main.getByText('1–25 of 10,000')).toBeVisible();
  await press(page, 'Tag');
  await press(page, 'Next page');
  await expect(main.getByRole('row').nth(1)).toContainText('v0025');
  await main.getByRole('searchbox').fill('v7777');
  await expect(main.getByRole('row')).toHaveText([/Tag/, /v7777/]);
  await main.getByRole('link', { name: 'v7777', exact: true }).click();
  await expect(main.getByText(`docker pull ${site.host}/library/many:v7777`)).toBeVisible();
  await expect(main.getByRole('row')).toHaveCount(26);

  const lost = await pushImage(site, 'library/lost:1');
  await site.api('DELETE', `/projects/library/repositories/lost/artifacts/${lost.digest}`);
  await follow(page, 'Recycle bin');
  await expect(row(page, `library/lost@${short(lost)}`)).toBeVisible();
  await press(page, 'Restore by name');
  await page.getByRole('dialog').getByLabel('Image').fill('library/lost:1');
  await agree(page, 'Restore');
  await expect(page.getByText('library/lost:1 is back.')).toBeVisible();
  await pull(site, 'library/lost', '1');
});

test('an administrator finds who holds an image, and why the shop got it from the office', async ({ page, sample }) => {
  const { office, shop, plant } = sample;
  const table = (name: string) => page.getByRole('table', { name });
  await open(page, office, '/images/shop/till@1.5');
  await view(page, 'Sites and sources');
  await expect(table('Sources of the last pull')).toContainText('A push to this site');
  const holders = table('Copies').getByRole('row');
  await expect(holders.filter({ hasText: shop.name })).toContainText('Stored');
  await expect(holders.filter({ hasText: plant.name })).toContainText('Not stored');

  await page.getByRole('combobox', { name: 'Site' }).selectOption(shop.name);
  const { layers } = await shop.api('GET', '/mesh/projects/shop/repositories/till/artifacts/1.5/contents');
  await expect(table('Sources of the last pull')).toContainText(`Site ${office.name}`);
  await expect(table('Sources of the last pull')).toContainText(layers[0].origin.reason);
  await expect(table('Downloads').getByRole('row', { name: short(layers[0]) })).toContainText(office.name);
});

test('a cut-off site is honest, and what it did meanwhile is settled afterwards', async ({ page, nodes }) => {
  const main = page.getByRole('main');
  const office = await nodes.first();
  await office.api('POST', '/projects', { project_name: 'old' });
  const shop = await nodes.join(office, 'shop');
  const far = await pushImage(office, 'library/far:1');
  await expect.poll(async () => (await shop.request('/v2/library/far/tags/list')).text()).toContain('"1"');
  await open(page, office, '/conflicts');
  await expect(main.getByText('There are no conflicts.')).toBeVisible();

  nodes.cut(shop);
  const atShop = await pushImage(shop, 'library/app:live', { steps: [['at the shop', 100]] });
  const atOffice = await pushImage(office, 'library/app:live', { steps: [['at the office', 100]] });
  await pushImage(shop, 'old/late:1');
  await office.api('DELETE', '/projects/old');
  const visitor = await page.context().newPage();
  await visitor.goto(`${shop.url}/ui/images/library/far@1`);
  // Two requests in a row wait for the dead link: 13 s, then 6 s.
  await expect(visitor.getByText('does not have its manifest')).toBeVisible({ timeout: 60_000 });
  await expect(visitor.getByText(`docker pull ${shop.host}/library/far@${far.digest}`)).toBeVisible();

  nodes.heal(shop);
  await expect(visitor.getByText('linux/amd64')).toBeVisible();
  await visitor.close();
  await expect(row(page, short(atOffice))).toContainText('Served now');
  await expect(row(page, short(atShop))).not.toContainText('Served now');
  expect(await digestAt(office, 'library/app:live')).toBe(atOffice.digest);
  await press(page, 'Keep this version from shop');
  await agree(page, 'Keep this');
  await expect(main.getByText('There are no conflicts.')).toBeVisible();
  for (const site of [office, shop]) await expect.poll(() => digestAt(site, 'library/app:live')).toBe(atShop.digest);

  await follow(page, 'Recycle bin');
  await expect(row(page, 'pushes that the delete had not seen')).toContainText('old/late:1');
  await press(page, 'Discard old');
  await agree(page, 'Discard');
  await expect(row(page, 'pushes that the delete had not seen')).toHaveCount(0);

  // The shop is no authority, so it hands the change on.
  await open(page, shop, '/images/library/app@live?tab=history');
  await press(page, `Restore ${short(atOffice)}`);
  await agree(page, 'Restore');
  await expect.poll(() => digestAt(office, 'library/app:live')).toBe(atOffice.digest);

  // Only the shop has stored this image, so only the shop holds it.
  await office.api('DELETE', `/projects/library/repositories/app/artifacts/${atShop.digest}`);
  await expect.poll(() => digestAt(shop, `library/app:${atShop.digest}`)).toBeNull();
  await open(page, office, '/deleted?site=shop');
  await press(page, `Restore library/app@${short(atShop)}`);
  await expect(page.getByText(/is back\.$/)).toBeVisible();
  await pull(shop, 'library/app', atShop.digest);
});

test('a conflict between two authorities about a setting is resolved', async ({ page, nodes }) => {
  const office = await nodes.first();
  await office.api('POST', '/labels', { name: 'first', scope: 'g' });
  const [{ id }] = await office.api('GET', '/labels?scope=g');
  const annex = await nodes.join(office, 'annex', { authority: true });
  await annex.learns(`/api/v2.0/labels/${id}`);
  nodes.cut(annex);
  for (const site of [annex, office]) await site.api('PUT', `/labels/${id}`, { name: site.name });
  nodes.heal(annex);

  await open(page, office, '/conflicts');
  await expect(page.getByRole('heading', { name: `Conflicting label ${office.name}` })).toBeVisible();
  await expect(page.getByText('name: annex')).toBeVisible();
  await expect(page.getByText(`name: ${office.name}`)).toBeVisible();
  expect((await office.api('GET', `/labels/${id}`)).name).toBe(office.name);
  await press(page, 'Keep this version from annex');
  await agree(page, 'Keep this');
  await expect(page.getByText('There are no conflicts.')).toBeVisible();
  expect((await office.api('GET', `/labels/${id}`)).name).toBe('annex');
});
