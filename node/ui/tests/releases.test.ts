// Releasing to shops and looking after them from the desk, with real nodes.
import type { Page } from '@playwright/test';
import { readFileSync } from 'node:fs';
import { expect, open, test } from './kit';
import { violations } from './kit/axe';
import { pushImage, type Descriptor } from './kit/images';
import type { Nodes } from './kit/mesh';
import type { Site } from './kit/site';

const NOTICED = { timeout: 90_000 };
const press = (page: Page, name: string) => page.getByRole('button', { name, exact: true }).click();
const row = (page: Page, name: string) =>
  page.getByRole('row').filter({ has: page.getByRole('link', { name, exact: true }) });

/** Submits the dialog once it has this text. */
async function agree(page: Page, text: string | RegExp, name: string) {
  const dialog = page.getByRole('dialog');
  await expect(dialog).toContainText(text);
  await dialog.getByRole('button', { name, exact: true }).click();
}

async function makeShops(nodes: Nodes) {
  const office = await nodes.first();
  const shops: Site[] = [];
  for (const wave of ['1', '2'])
    shops.push(await nodes.join(office, `shop-${wave}`, { labels: { wave }, projects: ['library'] }));
  await expect.poll(async () => (await office.api('GET', '/mesh/sites')).level).toBeGreaterThanOrEqual(4);
  return { office, shops };
}

test('a canary is promoted and rolled back, and the page agrees with what shops serve', async ({ page, nodes }) => {
  const { office, shops } = await makeShops(nodes);
  await office.api('POST', '/mesh/policies', { name: 'releases', sites: ['shop-*'], scope: 'g' });
  const push = (tag: string, version = tag) => pushImage(office, `library/till:${tag}`, { steps: [[version, 2_000]] });
  const images: Record<string, Descriptor> = { v1: await push('v1'), v2: await push('v2'), v3: await push('v3') };
  await push('prod', 'v1');
  await shops[0].learns('/v2/library/till/manifests/prod');
  await shops[0].api('PUT', '/mesh/node/image-sets/host', {
    images: [{ image: `${shops[0].host}/library/till@${images.v1.digest}` }],
  });

  async function expectServed(...versions: string[]) {
    await expect(page.getByRole('dialog')).toBeHidden();
    for (const [index, version] of versions.entries()) {
      await expect(row(page, shops[index].name)).toContainText(
        new RegExp(`${version}\\s*(Override)?\\s*Up to date`),
        NOTICED,
      );
      const { headers } = await shops[index].request('/v2/library/till/manifests/prod');
      expect(headers.get('docker-content-digest')).toBe(images[version].digest);
    }
  }
  async function tryAtFirstShop(version: string, own = 'v1') {
    await press(page, 'Move tag');
    await page.getByLabel('Version', { exact: true }).fill('v9');
    await press(page, 'Preview');
    await expect(page.getByRole('dialog').getByRole('alert')).toBeVisible();
    await page.getByLabel('Version', { exact: true }).fill(version);
    await page.getByLabel('Only at some sites').check();
    await expect(page.getByRole('button', { name: 'Preview' }), 'no selector does not mean all sites').toBeDisabled();
    await press(page, 'wave=1');
    await press(page, 'Preview');
    await agree(page, `from ${own} to ${version}. For 1 site: shop-1.`, 'Move tag');
    await expect(page.getByText(`prod is set to ${version} only at wave=1.`).last()).toBeVisible();
    await expectServed(version, own);
  }

  await open(page, office, '/images/library/till?tab=sites');
  await expectServed('v1', 'v1');
  await tryAtFirstShop('v3');
  await page.getByRole('link', { name: 'Home' }).click();
  const canary = page.getByRole('row', { name: /till:prod Canary v3 at wave=1/ });
  await canary.getByRole('button', { name: '1 of 1 site' }).click(NOTICED);
  await agree(page, /1 of 1 site.*By an override/s, 'Close');
  await canary.getByRole('link').click();
  await press(page, 'End the override for wave=1');
  await agree(page, 'from v3 to v1', 'End');
  await expectServed('v1', 'v1');

  await tryAtFirstShop('v2');
  await expect(row(page, 'shop-1')).toContainText(/In use:\s*v1/);
  await expect(row(page, 'shop-2')).toContainText('Not known');
  await press(page, 'Promote v2');
  expect(await violations(page)).toEqual([]);
  await agree(page, 'from v1 to v2', 'Promote');
  await expectServed('v2', 'v2');
  await expect(page.getByRole('heading', { name: 'Overrides' })).toBeHidden();

  // During a canary, a rollback asks which is meant.
  images.v4 = await push('v4');
  await tryAtFirstShop('v4', 'v2');
  await press(page, 'Roll back');
  await page.getByRole('button', { name: /^Roll the whole tag back to v1 .*The canary goes on/ }).click();
  await agree(page, /from v2 to v1.*To end it, press “End” under “Overrides”\./s, 'Cancel');
  await press(page, 'Roll back');
  await page.getByRole('button', { name: /^End the canary of v4 at wave=1 Only those sites/ }).click();
  await agree(page, 'from v4 to v2', 'End');
  await expectServed('v2', 'v2');

  // Somebody else ends a canary while that question is open.
  const prod = '/mesh/projects/library/repositories/till/tags/prod';
  await office.api('POST', `${prod}/move`, { to: 'v4', at: 'wave=1' });
  await expectServed('v4', 'v2');
  await press(page, 'Roll back');
  await expect(page.getByRole('dialog')).toContainText('A canary is running');
  await office.api('POST', `${prod}/rollback`, { at: 'wave=1' });
  await agree(page, /has ended.*Roll the whole tag back to v1\s*You will see/s, 'Cancel');
  await expectServed('v2', 'v2');

  // A push overtakes the preview, and one shop misses the rollback.
  await press(page, 'Roll back');
  await expect(page.getByRole('dialog')).toContainText('from v2 to v1');
  await push('prod', 'v3');
  await expect(row(page, 'shop-2')).toContainText(/v3\s*Up to date/, NOTICED);
  await shops[1].stop();
  await agree(page, 'from v2 to v1', 'Roll back');
  await agree(page, /from v3 to v2.*nothing was done/s, 'Roll back');
  await expectServed('v2');
  // The shop may have stopped before it reported v3.
  await expect(row(page, 'shop-2')).toContainText(/v[23], by its last report.*Offline/s, NOTICED);
  await shops[1].start();
  await expectServed('v2', 'v2');

  await office.api('PUT', `/mesh/denials/${images.v3.digest}`, { reason: 'Crashes at checkout' });
  await office.api('POST', '/projects/library/immutable-rules', { name: 'versions', tags: ['v*'] });
  await page.getByRole('link', { name: 'Tags', exact: true }).click();
  await expect(row(page, 'v3')).toContainText(/Blocked\s*Immutable/);
  await expect(row(page, 'v2')).toContainText('2 of 2 sites', NOTICED);
  await page.getByRole('link', { name: 'v1', exact: true }).click();
  await expect(page.getByText('In use at shop-1')).toBeVisible();
  await page.goBack();
  await page.getByRole('link', { name: 'v3', exact: true }).click();
  await expect(page.getByRole('button', { name: '0 of 2 sites' })).toBeVisible();
  await expect(page.getByRole('button', { name: /block/i })).toHaveText(['Unblock']);
});

test('a shop gets a project from the desk, and the audit log has the change and names offline shops', async ({
  page,
  nodes,
}) => {
  const { office, shops } = await makeShops(nodes);
  await office.api('POST', '/projects', { project_name: 'signs' });
  await pushImage(office, 'signs/menu:1');
  await open(page, office, '/mesh/sites/shop-1');
  await expect(page.getByRole('main')).toContainText(
    new RegExp(`Address for clients\\s*http://\\S+:${shops[0].port}\\s*Certificate\\s*None`),
  );
  await press(page, 'Edit projects');
  await page.getByRole('dialog').getByRole('textbox').fill('library signs');
  await press(page, 'Save');
  await shops[0].learns('/v2/signs/menu/manifests/1');
  await page.getByRole('link', { name: 'Log', exact: true }).click();
  await expect(page.getByRole('group', { name: 'Log' })).toContainText(shops[0].host);

  await open(page, office, '/mesh?q=wave=2');
  await page.getByLabel('Select shop-2').check();
  await press(page, 'Edit projects');
  await page.getByLabel('Add projects').fill('signs');
  await press(page, 'Apply to 1 site');
  await shops[1].learns('/v2/signs/menu/manifests/1');

  await shops[1].stop();
  await open(page, office, '/audit?changes=1');
  await expect(page.getByRole('row', { name: /admin.*shop-1.*projects:.*library.*→.*signs/ })).toBeVisible();
  await expect(page.getByText('Entries of shop-2 may be missing')).toBeVisible();
  const [file] = await Promise.all([page.waitForEvent('download'), press(page, 'Export')]);
  const entries = readFileSync(await file.path(), 'utf8')
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  expect(entries).toContainEqual(expect.objectContaining({ site: office.name, resource: 'signs' }));

  for (let number = 1; number <= 26; number++)
    await office.api('POST', '/labels', { name: `paged-${number}`, scope: 'g' });
  await page.getByRole('searchbox').fill('paged-');
  await expect(page).toHaveURL(/paged/);
  await expect(page.locator('tbody tr').last()).toContainText(/paged-2\b/);
  await press(page, 'Older');
  await expect(page.locator('tbody tr')).toHaveText([/paged-1\b/]);
  await page.getByRole('searchbox').fill('paged-26');
  await expect(page.locator('tbody tr'), 'another filter begins at the first page').toHaveText([/paged-26/]);
});
