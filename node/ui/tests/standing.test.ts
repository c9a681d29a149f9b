// Every page gives the same verdict on a site, with real nodes.
import type { Page } from '@playwright/test';
import { expect, open, test } from './kit';
import { pushImage } from './kit/images';

const NOTICED = { timeout: 60_000 };
const PROD = '/mesh/projects/library/repositories/till/tags/prod';
const row = (page: Page, name: string | RegExp) => page.getByRole('row', { name });
const figure = (page: Page) => page.getByRole('link', { name: /^Sites up to date/ });

test('all pages agree on a shop that is offline, withdrawn, left out or revoked', async ({ page, nodes }) => {
  const office = await nodes.first();
  const shops: (typeof office)[] = [];
  for (const number of [1, 2, 3]) shops.push(await nodes.join(office, `shop-${number}`, { labels: { tier: 'store' } }));
  await office.api('POST', '/mesh/policies', { name: 'releases', sites: ['tier=store'], scope: 'g' });
  const visit = (path: string) => page.goto(`${office.url}/ui${path}`);
  const reportedAt = async (version: string) => {
    const { sites, versions } = await office.api('GET', `${PROD}/sites`);
    const { replication } = await office.api('GET', '/mesh/site-list');
    const reported = sites.filter((it: any) => it.as_of && versions[it.served]?.includes(version));
    return [reported.length, replication.complete];
  };
  for (const version of ['v1', 'v2']) {
    await pushImage(office, `library/till:${version}`, { steps: [[`ADD ${version}`, 2 ** 18]] });
    if (version === 'v2') await office.api('POST', `${PROD}/move`, { to: version });
    else await office.api('POST', '/projects/library/repositories/till/artifacts/v1/tags', { name: 'prod' });
    await expect.poll(() => reportedAt(version), NOTICED).toEqual([3, 3]);
  }

  await test.step('a promoted version keeps its name in the grid', async () => {
    await open(page, office, '/replication');
    await expect(row(page, /till:prod/)).toContainText(/v2.*3 of 3 sites/s);
  });

  await test.step('a shop that missed a rollback is behind everywhere', async () => {
    await shops[1].stop();
    await office.api('POST', `${PROD}/rollback`, {});
    await expect.poll(() => reportedAt('v1'), NOTICED).toEqual([2, 2]);
    await visit('/');
    await expect(row(page, /till:prod/)).toContainText(/v1.*2 of 3 sites.*1 on a withdrawn version/s);
    await expect(figure(page)).toContainText(/2 of 3.*1 behind/s);
    await expect(page.getByText('shop-2 serves a withdrawn version of 1 tag.').first()).toBeAttached();
    await page.screenshot({ path: test.info().outputPath('home.png') });
    await page.getByRole('link', { name: 'library/till:prod' }).click();
    await expect(page.getByRole('button', { name: '2 of 3 sites' })).toBeVisible();
    await visit('/replication?tab=policies');
    await expect(row(page, /releases/)).toContainText(/withdrawn version: shop-2.*2 of 3/s);
    await visit('/mesh');
    await expect(row(page, /shop-2/)).toContainText(/Behind.*Serves a withdrawn version/s);
    await visit('/images/library/till?tab=tags');
    for (const tag of [/^prod/, /^v1/]) await expect(row(page, tag)).toContainText('2 of 3 sites');
    await visit('/images/library/till?tab=sites&tag=prod');
    await expect(row(page, /shop-2/)).toContainText(/v2, by its last report\s*Withdrawn\s*should serve v1/);
    await page.screenshot({ path: test.info().outputPath('tag.png') });
  });

  await test.step('an offline shop lacks only what its last report lacks', async () => {
    await pushImage(office, 'library/till:v3', { steps: [['ADD v3', 2 ** 18]] });
    await visit('/mesh');
    await row(page, /shop-2/)
      .getByRole('link', { name: '1 image missing' })
      .click(NOTICED);
    await expect(page.getByRole('table', { name: 'Missing images' }).locator('tbody tr')).toHaveText([/till:v3/]);
    await visit('/replication');
    await page.getByRole('link', { name: 'library/till:v2' }).click();
    await page.getByRole('link', { name: 'Sites and sources' }).click();
    await expect(page.getByText('The whole image is at 4 of 4 sites.')).toBeVisible();
    await expect(row(page, /shop-2/)).toContainText(/Stored\s*Last report/);
  });

  await test.step('a shop that lacks the project of its policy fails everywhere', async () => {
    await shops[1].start();
    await office.api('POST', '/projects', { project_name: 'hr', public: true });
    await office.api('POST', '/mesh/site-projects', { site: 'shop-3', projects: ['library'] });
    await office.api('POST', '/mesh/policies', { name: 'staff', sites: ['shop-3'], projects: ['hr'], scope: 'g' });
    await pushImage(office, 'hr/payroll:v1');
    await visit('/');
    await expect(row(page, /payroll:v1/)).toContainText('1 failing', NOTICED);
    await expect(figure(page)).toContainText(/2 of 3.*1 failing/s, NOTICED);
    await expect(page.getByText('shop-3 does not carry a project that a policy sends there.').first()).toBeAttached();
    await visit('/mesh?replication=failing');
    await expect(page.getByRole('table').locator('tbody tr')).toHaveText([/shop-3.*Failing/s]);
    await visit('/mesh');
    await expect(page.getByRole('link', { name: /shop-3/ }).first()).toBeVisible();
    await page.screenshot({ path: test.info().outputPath('mesh.png') });
  });

  await test.step('a revoked shop leaves both numbers at once', async () => {
    await office.api('POST', '/mesh/endings', { site: 'shop-1', how: 'compromised' });
    await visit('/');
    await expect(page.getByRole('link', { name: /^Traffic between/ })).toContainText('3 of 3 sites');
  });
});

test('a hold and a history stay with the machine, and do not pass to its name', async ({ page, nodes }) => {
  test.setTimeout(480_000);
  const office = await nodes.first();
  const shop = await nodes.join(office, 'shop');
  await nodes.join(office, 'van');
  for (const version of ['v1', 'v2']) await pushImage(office, `library/till:${version}`, { steps: [[version, 99]] });
  await office.api('POST', '/projects/library/repositories/till/artifacts/v2/tags', { name: 'prod' });
  await office.api('POST', `${PROD}/move`, { to: 'v1', at: 'shop', hold: true });
  const outages = async () => (await office.api('GET', '/mesh/problem-history?site=shop')).problems;
  const isListed = async () => JSON.stringify(await office.api('GET', '/mesh/problems')).includes('site_away');
  await shop.stop();
  await expect.poll(isListed, NOTICED).toBe(true);
  // The history leaves out a problem that ends within moments.
  const secondsAway = async () => {
    const { sites } = await office.api('GET', '/mesh/problem-history?site=shop');
    const gap = sites[0]?.gaps.find((it: any) => it.offline);
    return gap ? (Date.now() - new Date(gap.from).getTime()) / 1000 : 0;
  };
  await expect.poll(secondsAway, { timeout: 120_000 }).toBeGreaterThan(45);
  await shop.start();
  await expect.poll(async () => JSON.stringify(await outages()), { timeout: 180_000 }).toContain('site_away');
  const visit = (path: string) => page.goto(`${office.url}/ui${path}`);
  const ended = page.getByRole('table', { name: 'Ended problems' });

  await test.step('a renamed site keeps both', async () => {
    await open(page, office, '/mesh/sites/shop');
    await office.api('POST', '/mesh/site-name', { site: 'shop', name: 'kiosk', force: true });
    await visit('/mesh/sites/kiosk');
    await expect(ended).toContainText('offline');
    await visit('/images/library/till?tab=sites&tag=prod');
    await expect(row(page, /kiosk/).last()).toContainText('v1', NOTICED);
    await expect(page.getByText('Kept back').first()).toBeVisible();
  });

  await test.step('a new machine with the name of a revoked one has neither', async () => {
    await office.api('POST', '/mesh/endings', { site: 'kiosk', how: 'compromised' });
    await shop.stop();
    await nodes.join(office, 'kiosk');
    await visit('/mesh/sites/kiosk');
    await expect(page.getByText(/No problem has ended since/)).toBeVisible();
    await visit('/images/library/till?tab=sites&tag=prod');
    await expect(row(page, /kiosk/)).toContainText('v2', NOTICED);
    await expect(page.getByText('Kept back')).toHaveCount(0);
    await visit('/mesh?state=revoked');
    await expect(page.getByRole('table').locator('tbody tr')).toHaveText([/kiosk.*Revoked/s]);
  });
});
