// Signatures, scans, gates and denials, with real cosign and real Trivy.
import type { Page } from '@playwright/test';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { expect, open, settled, test } from './kit';
import { violations } from './kit/axe';
import { pushImage, pushIndex, pushManifest } from './kit/images';
import { DATABASE, makeSigner, pushDatabase, pushScannable, scanned, WITH_TRIVY } from './kit/security';
import { PASSWORD, type Site } from './kit/site';

const SCAN = { timeout: 120_000 };

const row = (page: Page, text: string | RegExp) => page.getByRole('row').filter({ hasText: text });
const press = (page: Page, name: string | RegExp) =>
  page.getByRole('main').getByRole('button', { name, exact: true }).click();

async function finish(page: Page, name: string) {
  await page.getByRole('dialog').getByRole('button', { name, exact: true }).click();
  await expect(page.getByRole('dialog')).toHaveCount(0);
}

async function view(page: Page, name: string) {
  const tab = page.getByRole('navigation', { name: 'Views' }).getByRole('link', { name });
  await tab.click();
  await expect(tab).toHaveAttribute('aria-current', 'page');
  await settled(page);
}

/** Creates a project with its administrator ana, and ben, who may only pull. */
async function makeProject(site: Site, name: string) {
  await site.api('POST', '/projects', { project_name: name });
  for (const [username, role_id] of Object.entries({ ana: 1, ben: 3 })) {
    const email = `${username}@example.org`;
    await site.api('POST', '/users', { username, email, realname: username, password: PASSWORD });
    await site.api('POST', `/projects/${name}/members`, { role_id, member_user: { username } });
  }
}

/** Waits until ben's pull of a tag gets this answer: the image, or a refusal with these words. */
async function pulls(site: Site, name: string, answer: 'served' | RegExp) {
  const pull = async () => {
    const response = await site.request(`/v2/${name.replace(':', '/manifests/')}`, {}, `ben:${PASSWORD}`);
    return response.ok ? 'served' : response.text();
  };
  await expect.poll(pull, { message: `${name} at ${site.name}` }).toMatch(answer);
}

test('a team tries a gate, enforces it, and a site that is cut off and has no scanner obeys', async ({
  page,
  secondPage,
  nodes,
}) => {
  const [main, dialog] = [page.getByRole('main'), page.getByRole('dialog')];
  const office = await nodes.first(WITH_TRIVY);
  await makeProject(office, 'release');
  await pushDatabase(office);
  await office.api('PUT', '/configurations', { scanner_database: DATABASE });
  const [ci, shop, good, old] = await Promise.all([
    makeSigner(office),
    nodes.join(office, 'shop-kiel'),
    pushScannable(office, 'clean', 'release/till:good'),
    pushScannable(office, 'vulnerable', 'release/till:old'),
    pushScannable(office, 'clean', 'release/till:unsigned'),
  ]);
  await Promise.all([good, old].map((digest) => ci.sign('release/till', digest)));

  // "Release images are signed by CI, and nothing critical and fixable older than 14 days runs."
  await open(page, office, '/projects/release?tab=signers', 'ana');
  await press(page, 'Add a signer');
  await dialog.getByLabel('Name').fill('ci');
  await dialog.getByLabel('Public key').fill(ci.publicKey);
  await finish(page, 'Save');
  await view(page, 'Gates');
  await press(page, 'New gate');
  await dialog.getByLabel('Name').fill('releases');
  await dialog.getByRole('button', { name: 'Save' }).click();
  await expect(dialog).toContainText('A gate needs a rule');
  await dialog.getByLabel('ci', { exact: true }).check();
  await dialog.getByLabel('no finding that is').selectOption('Critical');
  await dialog.getByLabel('only findings that have a fix').check();
  await dialog.getByLabel('Grace').fill('14d');
  await dialog.getByText('More options').click();
  await dialog.getByLabel('Keep a pushed tag pending').check();
  expect(await violations(page)).toEqual([]);
  await finish(page, 'Save');
  await expect(row(page, 'releases')).toContainText(
    /Warns\s*Must be signed by ci and have no fixable critical CVE older than 14d/,
  );
  const all = ['good', 'old', 'unsigned'].map((tag) => `release/till:${tag}`);
  await scanned(office, ...all);
  await pulls(office, 'release/till:unsigned', 'served');

  // An administrator asks the other site, until the gate and the signatures have arrived there.
  await scanned(shop, ...all);
  await open(secondPage, office, '/projects/release/dry-run?gate=releases');
  await secondPage.getByRole('combobox', { name: 'Site' }).selectOption('shop-kiel');
  await expect(async () => {
    await press(secondPage, 'Run again');
    await settled(secondPage);
    expect(await secondPage.getByRole('main').innerText()).toContain('shop-kiel would block 1 of 3 images.');
  }).toPass(SCAN);

  await press(page, 'Enforce releases');
  await expect(dialog).toContainText(/would block 1 of 3 images\.\s*1 image would be served with a warning/);
  await expect(dialog.getByRole('row')).toHaveText([
    /Image/,
    /till:unsigned.*Denied.*not signed by ci/s,
    /till:old.*Warning.*CVE-2099-0001.*grace ends/s,
  ]);
  await finish(page, 'Enforce');
  await expect(row(page, 'releases')).toContainText('Enforced');

  await pulls(shop, 'release/till:unsigned', /not signed by ci/);
  await open(secondPage, shop, '/images/release/till@good');
  await expect(secondPage.getByText('It passes the gate releases.')).toBeVisible();
  nodes.cut(shop);
  await pulls(shop, 'release/till:good', 'served');
  await pulls(shop, 'release/till:old', 'served');
  await pulls(shop, 'release/till:unsigned', /not signed by ci/);
  await view(secondPage, 'Signatures');
  await expect(row(secondPage, 'cosign')).toContainText(/Valid\s*ci/);
  await secondPage.goto(`${shop.url}/ui/images/release/till@unsigned`);
  await expect(secondPage.getByText('Pulls of this image are denied at shop-kiel.')).toBeVisible();

  // A new tag waits for its signature.
  const next = await pushScannable(office, 'clean', 'release/till:next');
  await expect(row(page, 'release/till:next')).toContainText('not signed by ci');
  await ci.sign('release/till', next);
  await expect(main.getByText('Pending tags')).toHaveCount(0, SCAN);
  await pulls(office, 'release/till:next', 'served');

  // Without the grace the finding counts, until it is excepted.
  await press(page, 'Edit releases');
  await dialog.getByLabel('Grace').fill('');
  await finish(page, 'Save');
  await pulls(office, 'release/till:old', /CVE-2099-0001/);
  await page.goto(`${office.url}/ui/images/release/till@old`);
  await expect(main).toContainText(/are denied at.*openssl 3\.1\.4-r5, fixed in 3\.1\.4-r6/s);
  await expect(main.getByRole('link', { name: /\d critical/i })).toBeVisible();
  await press(page, /^Make an exception/);
  await expect(dialog.getByLabel('Vulnerability', { exact: true })).toHaveValue('CVE-2099-0001');
  await dialog.getByLabel('Reason').fill('The till speaks no TLS');
  await finish(page, 'Save');
  await expect(main).toContainText('but only by an exception to the gate releases.');
  await pulls(office, 'release/till:old', 'served');

  await page.goto(`${office.url}/ui/projects/release?tab=gates`);
  await expect(row(page, 'The till speaks no TLS')).toContainText(`till@${old.slice(7, 19)}`);
  await view(page, 'Signers');
  await press(page, 'Revoke ci');
  await finish(page, 'Revoke');
  await pulls(office, 'release/till:good', /revoked/);
  await page.goto(`${office.url}/ui/images/release/till@good?tab=signatures`);
  await expect(row(page, 'cosign')).toContainText(/Does not count.*revoked/s);
});

test('an administrator sets up scanning, finds a vulnerability, and denies its image', async ({ page, nodes }) => {
  const [main, dialog] = [page.getByRole('main'), page.getByRole('dialog')];
  const office = await nodes.first(WITH_TRIVY);
  await makeProject(office, 'shop');
  await Promise.all([
    pushDatabase(office),
    pushScannable(office, 'vulnerable', 'shop/till:1'),
    pushScannable(office, 'debian', 'shop/till:2'),
  ]);

  await open(page, office, '/security');
  await expect(main).toContainText('That does not mean that they are clean.');
  await view(page, 'Scanners');
  await main.getByRole('textbox', { name: 'Database' }).fill(DATABASE);
  await press(page, 'Save database');
  await expect(page.getByText('Database saved.')).toBeVisible();

  await page.goto(`${office.url}/ui/images/shop/till@1?tab=findings`);
  await expect(main).toContainText('That does not mean that it is clean.');
  await press(page, 'Scan');
  await expect(row(page, 'CVE-2099')).toHaveText([/0001.*Critical.*openssl 3\.1\.4-r5\s*3\.1\.4-r6/s, /0002/], SCAN);
  await expect(main).toContainText(/Trivy.*Database made\s*\d+ minutes ago/s);
  await main.getByLabel('Severity').selectOption('Medium');
  await expect(row(page, 'CVE-2099')).toHaveText([/0002/]);
  await press(page, 'Log');
  await expect(dialog.getByRole('group', { name: 'Log of the scan' })).toBeVisible();

  await page.goto(`${office.url}/ui/images/shop/till?tab=artifacts`);
  await expect(row(page, /1 critical\s*1 medium/)).toHaveCount(1);
  await expect(row(page, 'Not scanned')).toHaveCount(1);
  await page.goto(`${office.url}/ui/images/shop/till@2?tab=packages`);
  await press(page, 'Generate an SBOM');
  await expect(row(page, 'bash')).toContainText('5.2.15-2', SCAN);

  await page.goto(`${office.url}/ui/security?tab=scanners`);
  await press(page, 'Scan all now');
  await expect(main).toContainText(/Last run\s*2 of 2 images/, SCAN);
  await press(page, 'Change the schedule');
  await dialog.getByLabel('Schedule').selectOption('Every day');
  await finish(page, 'Save');
  await expect(main).toContainText(/Schedule\s*Every day\s*Next run/);

  await view(page, 'Findings');
  await expect(row(page, 'CVE-2099')).toHaveText([/0001/, /0002/, /0005.*No fix yet/s]);
  await main.getByLabel('Only with a fix').check();
  await expect(row(page, 'CVE-2099')).toHaveText([/0001/, /0002/]);
  await main.getByLabel('Search in').selectOption('Search by package');
  await main.getByRole('searchbox').fill('ssl');
  await expect(row(page, 'CVE-2099')).toHaveText([/0001/]);
  await main.getByRole('link', { name: 'shop/till:1' }).click();

  await press(page, 'Block this image');
  await dialog.getByLabel('Reason').fill('Under attack');
  await finish(page, 'Block');
  await pulls(office, 'shop/till:1', /Under attack/);
  await main.getByRole('link', { name: 'See why' }).click();
  await expect(main).toContainText(/is blocked: Under attack/);
  await expect(main.getByRole('button', { name: /block/i })).toHaveText(['Unblock']);
  await main.getByRole('link', { name: 'Blocked images' }).click();
  await press(page, /^Unblock \w/);
  await finish(page, 'Unblock');
  await pulls(office, 'shop/till:1', 'served');

  // An image without advisories is not called clean.
  await pushScannable(office, 'testing', 'shop/next:1');
  await page.goto(`${office.url}/ui/images/shop/next@1?tab=findings`);
  await press(page, 'Scan');
  await expect(main).toContainText('could not be fully judged: Trivy has no advisories for debian forky/sid', SCAN);
  await expect(main).not.toContainText(/No findings|found nothing/);
  await page.goto(`${office.url}/ui/images/shop/next?tab=artifacts`);
  await expect(row(page, 'Not fully judged')).not.toContainText('No findings');
  await page.goto(`${office.url}/ui/security`);
  await expect(main).toContainText(/images? could not be fully judged/);

  // The page of one platform does not speak for the others.
  const platforms = ['amd64', 'arm64'].map((architecture) =>
    pushImage(office, `shop/both:${architecture}`, { architecture }),
  );
  await pushIndex(office, 'shop/both:1', await Promise.all(platforms));
  await page.goto(`${office.url}/ui/images/shop/both@1?tab=findings`);
  await expect(main).toContainText('In this index, linux/arm64 has not been scanned.');

  // Another scanner, which takes a key.
  const { port } = nodes.machine('adapter');
  const capability = {
    consumes_mime_types: ['application/vnd.oci.image.manifest.v1+json'],
    produces_mime_types: ['application/vnd.security.vulnerability.report; version=1.1'],
  };
  const metadata = { scanner: { name: 'Acme', vendor: 'Acme', version: '7' }, capabilities: [capability] };
  const adapter = createServer(({ headers }, answer) =>
    answer.writeHead(headers.authorization === 'Bearer sesame' ? 200 : 401).end(JSON.stringify(metadata)),
  ).unref();
  await new Promise<void>((listens) => adapter.listen(port, '127.0.0.1', listens));
  await page.goto(`${office.url}/ui/security?tab=scanners`);
  await press(page, 'Add a scanner');
  await dialog.getByLabel('Name').fill('acme');
  await dialog.getByLabel('Address').fill(`http://127.0.0.1:${port}`);
  await dialog.getByLabel('Sign-in').selectOption('Bearer token');
  await dialog.getByLabel('Secret').fill('sesame');
  await finish(page, 'Save');
  await press(page, 'Test acme');
  await expect(row(page, 'acme')).toContainText(/Online\s*Acme 7/);

  await open(page, office, '/projects/shop?tab=settings', 'ana');
  await main.getByLabel('Scan images when they arrive').check();
  await main.getByRole('combobox', { name: 'Scanner' }).selectOption('acme');
  await press(page, 'Save scan settings');
  await expect(page.getByText('Scan settings saved.')).toBeVisible();
  expect((await office.api('GET', '/projects/shop')).metadata.auto_scan).toBe('true');
  expect((await office.api('GET', '/projects/shop/scanner')).name).toBe('acme');
  adapter.close();
});

test('the dry run of a gate for all projects goes through every part of each', async ({ page, nodes }) => {
  const office = await nodes.first();
  await makeProject(office, 'many');
  const { publicKey } = await makeSigner(office);
  await office.api('POST', '/mesh/trust-entries', { name: 'ci', material: publicKey, scope: 'g' });
  await office.api('POST', '/mesh/gates', { name: 'signed', signed: ['ci'], mode: 'off', scope: 'g' });
  await pushImage(office, 'library/alpine:3');
  await pushImage(office, 'many/app:1');
  // One answer of the node judges 200 images.
  const manifest = await (await office.request('/v2/many/app/manifests/1')).json();
  for (let batch = 0; batch < 10; batch++) {
    const variants = Array.from({ length: 20 }, (_, index) => ({ annotations: { build: `${batch}.${index}` } }));
    await Promise.all(variants.map((variant) => pushManifest(office, 'many/app', { ...manifest, ...variant })));
  }

  await open(page, office, '/security?tab=gates');
  await page.getByRole('link', { name: 'Dry run of signed' }).click();
  await expect(page.getByText('would block 202 of 202 images.')).toBeVisible();

  // A project's administrator sees the gate, and can't change it.
  await open(page, office, '/projects/many?tab=gates', 'ana');
  await expect(row(page, 'signed')).toContainText('Disabled');
  await expect(row(page, 'signed').getByRole('button')).toHaveCount(0);
});

test('findings are exported, and the CVE allowlists let an image through', async ({ page, nodes }) => {
  const [main, dialog] = [page.getByRole('main'), page.getByRole('dialog')];
  const office = await nodes.first(WITH_TRIVY);
  await makeProject(office, 'release');
  await pushDatabase(office);
  await office.api('PUT', '/configurations', { scanner_database: DATABASE });
  await office.api('PUT', '/projects/release', { metadata: { prevent_vul: 'true', severity: 'critical' } });
  await pushScannable(office, 'vulnerable', 'release/till:old');
  await scanned(office, 'release/till:old');
  await pulls(office, 'release/till:old', /CVE-2099-0001/);

  await open(page, office, '/projects/release?tab=findings', 'ana');
  await press(page, 'Export');
  await dialog.getByLabel('Vulnerabilities').fill('CVE-2099-0001');
  const [download] = await Promise.all([page.waitForEvent('download'), finish(page, 'Download CSV')]);
  expect(readFileSync(await download.path(), 'utf8').match(/(?<=,)CVE-[\d-]+(?=,)/g)).toEqual(['CVE-2099-0001']);

  await open(page, office, '/security?tab=gates');
  await press(page, 'Edit the allowlist');
  await dialog.getByLabel('Vulnerabilities').fill('CVE-2099-0001, CVE-2099-0002\n');
  await dialog.getByLabel('Last day').fill('2098-12-31');
  await finish(page, 'Save');
  await expect(main).toContainText('The list ends on 1 Jan 2099');
  await pulls(office, 'release/till:old', 'served');

  await open(page, office, '/projects/release?tab=gates', 'ana');
  await expect(main).toContainText(/uses the system’s list.*CVE-2099-0001/s);
  await press(page, 'Edit the allowlist');
  await dialog.getByLabel('Use the system’s list').uncheck();
  await dialog.getByLabel('Vulnerabilities').fill('CVE-2099-0003');
  await finish(page, 'Save');
  await expect(main).toContainText(/has its own list.*CVE-2099-0003/s);
  await pulls(office, 'release/till:old', /CVE-2099-0001/);
});
