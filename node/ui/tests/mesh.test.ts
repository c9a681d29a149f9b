// The mesh as administrators see and change it.
import type { Page } from '@playwright/test';
import { expect, open, test } from './kit';
import { pushImage } from './kit/images';

const siteRow = (page: Page, name: string) =>
  page.getByRole('row').filter({ has: page.getByRole('link', { name, exact: true }) });

async function tokenShown(page: Page): Promise<string> {
  const token = (await page.getByText(/^portolan join /).innerText()).split(' ').pop()!;
  await page.getByRole('button', { name: 'Done' }).click();
  return token;
}

test('three sites are cut and healed while the pages of both sides are open', async ({
  page,
  secondPage: aboard,
  nodes,
}) => {
  const office = await nodes.first();
  const ship = await nodes.join(office, 'ship', { labels: { region: 'sea' } });
  await nodes.join(office, 'shop', { labels: { region: 'north' } });
  await open(page, office, '/mesh');
  await expect(page.getByRole('region', { name: 'Map of 3 sites' })).toBeVisible();
  await expect(siteRow(page, 'ship')).toContainText('Online');

  await open(aboard, ship, '/mesh');

  nodes.cut(ship);
  const noticed = { timeout: 120_000 };
  await expect(siteRow(page, 'ship')).toContainText('Offline', noticed);
  await expect(aboard.getByText(/This site is offline: it reaches no other site/)).toBeVisible(noticed);
  await pushImage(office, 'library/chart:2');

  // From the home page to the site, the cause and what it lacks.
  await page.getByRole('link', { name: 'Home' }).click();
  await page.locator('summary', { hasText: 'ship is offline' }).click();
  const problem = page.getByRole('listitem').filter({ has: page.getByRole('link', { name: 'Open ship' }) });
  await expect(problem).toContainText(/began.*Advice:/s);
  await problem.getByRole('link', { name: 'Open ship' }).click();
  await page.getByRole('link', { name: 'Missing images' }).click();
  await expect(page.getByRole('row', { name: /library\/chart:2/ })).toContainText('Push not received');

  await aboard.getByRole('button', { name: 'Invite a site' }).click();
  await aboard.getByLabel('Name of the site').fill('tender');
  await aboard.getByRole('button', { name: 'Create invitation' }).click();
  await expect(aboard.getByRole('alert')).toContainText(/can't be reached at the moment, so nothing was done/);

  nodes.heal(ship);
  await expect(aboard.getByText(/This site is offline: it reaches no other site/)).toHaveCount(0, noticed);
  await aboard.getByRole('button', { name: 'Create invitation' }).click();
  await expect(aboard.getByText(/^portolan join /)).toBeVisible();

  await page.getByRole('button', { name: 'Fetch now: library/chart:2' }).click();
  await expect(page.getByText('The site stores every tagged image.')).toBeVisible();
  await page.getByRole('link', { name: 'Sites', exact: true }).first().click();
  await expect(siteRow(page, 'ship')).toContainText('Online');
  await page.getByRole('link', { name: 'ship: Healthy' }).click();
  await expect(page.getByText(/^The site was .*online for/)).toBeVisible(noticed);
});

test('the page of a site asks it through the mesh, and links have figures', async ({ page, sample }) => {
  await open(page, sample.office, '/mesh?tab=links');
  await expect(page.getByRole('row', { name: /shop-hamburg/ }).first()).toContainText(/QUIC\s*[\d.]+\sms/);
  await page.getByRole('link', { name: 'shop-hamburg' }).first().click();
  await expect(page.getByText(sample.shop.url, { exact: true }).first()).toBeVisible();
  await page.getByRole('main').getByRole('link', { name: 'Downloads' }).click();
  await expect(page.getByRole('row', { name: /shop\/till/ }).first()).toContainText(`Site ${sample.office.name}`);

  await open(page, sample.shop, '/mesh/sites/plant-porto');
  await expect(page.getByText(sample.plant.url, { exact: true }).first()).toBeVisible();
  await expect(page.getByRole('definition').getByRole('link')).toHaveText(['library', 'plant']);
});

test('sites are invited, enrolled, labelled, removed and revoked', async ({ page, nodes }) => {
  const office = await nodes.first();
  await pushImage(office, 'library/till:1');
  await open(page, office, '/mesh');
  await page.getByRole('button', { name: 'Invite a site' }).click();
  await page.getByLabel('Name of the site').fill('kiosk');
  await page.getByRole('textbox', { name: 'Region' }).fill('north');
  await page.getByText('More options').click();
  await page.getByRole('textbox', { name: 'Labels' }).fill('tier = small, uplink=pier-4');
  await page.getByRole('button', { name: 'Create invitation' }).click();
  const kiosk = nodes.machine('kiosk');
  await kiosk.run('mesh', 'join', await tokenShown(page));
  await kiosk.start();
  await expect(siteRow(page, 'kiosk')).toContainText(/region=north\s*tier=small\s*uplink=pier-4/);

  await page.getByRole('link', { name: 'Joining' }).click();
  await page.getByRole('button', { name: 'Create an enrolment key' }).click();
  await page.getByLabel('Name of the key').fill('vans');
  await page.getByRole('button', { name: 'Create key' }).click();
  const joined = nodes.machine('van').run('mesh', 'join', await tokenShown(page));
  await page.getByRole('button', { name: 'Approve' }).click();
  await page.getByLabel('Name of the site').fill('van-7');
  await page.getByRole('dialog').getByRole('button', { name: 'Approve' }).click();
  await joined;
  await page.getByRole('button', { name: 'Revoke' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Revoke' }).click();
  await expect(page.getByText('There are none.')).toBeVisible();

  await office.run('mesh', 'label', 'kiosk', 'monthly-bytes=2GiB');
  await open(page, office, '/mesh/sites/kiosk');
  await expect(page.getByText(/^0\sB of 2(\.0)?\sGiB$/)).toBeVisible();
  await expect(page.getByRole('table', { name: 'Uplink this month' })).toContainText('LAN (not in the total)');

  await open(page, office, '/mesh/sites/van-7');
  await page.getByRole('button', { name: 'Edit labels' }).click();
  await page.getByRole('textbox', { name: 'Labels' }).fill('metered=true');
  await page.getByRole('button', { name: 'Save' }).click();
  await expect(page.getByRole('definition').getByText('metered=true')).toBeVisible();
  await page.getByRole('button', { name: 'Remove' }).click();
  await page.getByLabel('Type van-7 to confirm').fill('van-7');
  await page.getByLabel('Remove it anyway').check({ timeout: 60_000 });
  await page.getByRole('dialog').getByRole('button', { name: 'Remove' }).click();
  await expect(page.getByText('Removed', { exact: true })).toBeVisible();

  // A thief at the kiosk moves a tag.
  await office.run('user', 'login-at', 'admin', 'kiosk');
  await kiosk.learns('/v2/library/till/manifests/1');
  const digestOf = async () =>
    (await office.request('/v2/library/till/manifests/1')).headers.get('docker-content-digest');
  const honest = await digestOf();
  const evil = await pushImage(kiosk, 'library/till:1', { steps: [['RUN steal', 100]] });
  await expect.poll(digestOf).toBe(evil.digest);

  await open(page, office, '/mesh/sites/kiosk');
  await page.getByRole('button', { name: 'Revoke' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('Time of the theft').fill(new Date(Date.now() - 3_600_000).toISOString().slice(0, 16));
  await expect(dialog).toContainText(
    new RegExp(`Goes.*${evil.digest.slice(7, 19)}.*Comes back.*${honest!.slice(7, 19)}`, 's'),
  );
  expect(await digestOf(), 'the preview changes nothing').toBe(evil.digest);
  await dialog.getByLabel('Type kiosk to confirm').fill('kiosk');
  await dialog.getByRole('button', { name: 'Revoke' }).click();
  await expect(dialog).toContainText('portolan user passwd admin');
  expect(await digestOf()).toBe(honest);
});
