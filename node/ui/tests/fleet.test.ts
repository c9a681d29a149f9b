// Work on many sites at once, with real nodes.
import type { Page } from '@playwright/test';
import { expect, open, test } from './kit';
import { violations } from './kit/axe';
import { pushImage } from './kit/images';
import type { Nodes } from './kit/mesh';

const NOTICED = { timeout: 120_000 };
const press = (page: Page, name: string) => page.getByRole('dialog').getByRole('button', { name, exact: true }).click();
const row = (page: Page, name: string) => page.getByRole('row', { name });

async function makeShops(nodes: Nodes, count: number) {
  const office = await nodes.first();
  const shops = [];
  for (let number = 1; number <= count; number++)
    shops.push(await nodes.join(office, `shop-${number}`, { labels: { tier: 'store' } }));
  await expect.poll(async () => (await office.api('GET', '/mesh/sites')).level).toBeGreaterThanOrEqual(2);
  return { office, shops };
}

test('a rollout names the shops that lack a release, and follows their return', async ({ page, nodes }) => {
  const { office, shops } = await makeShops(nodes, 4);
  await office.api('POST', '/mesh/policies', { name: 'releases', sites: ['tier=store'], scope: 'g' });
  const asked: string[] = [];
  page.on('request', (request) => {
    if (
      request.headers()['portolan-site'] ||
      /\/mesh\/(links|.+\/sites|.+\/rollout|replication-status)\b/.test(request.url())
    )
      asked.push(request.url());
  });
  await open(page, office, '/replication');
  await pushImage(office, 'library/till:v1', { steps: [['ADD v1', 2 ** 20]] });
  await expect(page.getByRole('button', { name: '4 of 4 sites' })).toBeVisible(NOTICED);
  await expect(async () => {
    await page.goto(`${office.url}/ui/`);
    await expect(page.getByRole('link', { name: /^Traffic between/ })).toContainText(/4\sMiB.*5 of 5 sites/s, {
      timeout: 8_000,
    });
  }).toPass(NOTICED);
  await expect(page.getByRole('button', { name: '1 finished' })).toBeVisible();
  await expect(page.getByRole('heading', { name: 'Activity at all 5 sites' })).toBeVisible();
  expect(asked, 'Home and the grid ask no site').toEqual([]);
  await page.getByLabel('Site of the charts').fill('shop-1');
  await expect(page.getByRole('heading', { name: 'Stored content' })).toBeVisible();
  await expect.poll(() => asked).toContainEqual(expect.stringContaining('/series'));

  await shops[2].stop();
  await pushImage(office, 'library/till:v2', { steps: [['ADD v2', 2 ** 20]] });
  await page.getByRole('button', { name: '3 of 4 sites' }).click(NOTICED);
  const dialog = page.getByRole('dialog', { name: 'Rollout of library/till:v2' });
  await expect(dialog.locator('tbody tr')).toHaveText([/shop-3\s*Offline.*(ago|just now).*1\sMiB/s], NOTICED);
  await press(page, 'Close');
  await expect(page.getByRole('link', { name: /^Sites up to date/ })).toContainText('3 of 4');

  await page.getByRole('link', { name: 'library/till:v2' }).click();
  await expect(page.getByRole('heading', { name: 'Rollout', exact: true })).toBeVisible();
  await page.getByRole('button', { name: '3 of 4 sites' }).click();
  await shops[2].start();
  await expect(dialog).toContainText(/4 of 4 sites.*All these sites store the image/s, NOTICED);
});

test('offline shops are one problem, which is acknowledged, and a closed shop stays offline', async ({
  page,
  nodes,
}) => {
  const { office, shops } = await makeShops(nodes, 3);
  await open(page, office, '/');
  await Promise.all([shops[0].stop('SIGKILL'), shops[1].stop('SIGKILL')]);
  const line = (hasText: string | RegExp) => page.locator('summary:visible').filter({ hasText });
  await line(/Sites offline\s*2\s*shop-1, shop-2/).click(NOTICED);
  await page.getByRole('button', { name: 'Acknowledge all 2' }).click();
  await page.getByLabel('Until').fill('2020-01-01T00:00');
  await press(page, 'Acknowledge');
  await expect(page.getByRole('dialog').getByRole('alert')).toBeVisible();
  await press(page, '1 day');
  await page.getByLabel('Note').fill('<b>Power cut</b>');
  expect(await violations(page)).toEqual([]);
  await press(page, 'Acknowledge');
  await expect(line('Sites offline')).toHaveCount(0);

  await page.reload();
  await line(/Acknowledged\s*2/).click();
  await line('shop-1').click();
  await expect(page.locator('p:visible', { hasText: 'Acknowledged by admin' })).toContainText('<b>Power cut</b>');
  await page.getByRole('button', { name: 'Unacknowledge' }).click();
  await expect(line(/Acknowledged\s*1/)).toBeVisible();
  await line('shop-1').click();
  await page.getByRole('button', { name: 'Mark as closed' }).click();
  await press(page, 'Mark as closed');
  await expect(line(/Acknowledged\s*2/)).toBeVisible();

  await page.getByRole('link', { name: 'Sites online 2 of 4' }).click();
  await expect(row(page, 'shop-1')).toContainText(/Offline\s*Closed until/);
  await page.getByLabel('Select shop-1').check();
  await page.getByRole('button', { name: 'Reopen' }).click();
  await expect(row(page, 'shop-1')).not.toContainText('Closed');
});

test('a selection is labelled and given work, with a result for each site, and sites are renamed', async ({
  page,
  nodes,
}) => {
  const { office, shops } = await makeShops(nodes, 2);
  const dialog = page.getByRole('dialog');
  await pushImage(office, 'library/till:v1');
  await open(page, office, '/mesh');
  await page.getByLabel('With site label').selectOption('tier=store');
  await page.getByLabel('Select all 2 sites').check();
  await page.getByRole('button', { name: 'Edit labels' }).click();
  await page.getByLabel('Set site labels').fill('wave');
  await press(page, 'Apply to 2 sites');
  await expect(dialog.getByRole('alert')).toContainText('NAME=VALUE');
  await page.getByLabel('Set site labels').fill('wave=2');
  await page.getByLabel('Remove site labels').fill('tier');
  await press(page, 'Apply to 2 sites');
  await press(page, 'Done');
  const { sites } = await office.api('GET', '/mesh/site-list?site=shop-*');
  expect(sites.map((site: { labels: object }) => site.labels)).toEqual([{ wave: '2' }, { wave: '2' }]);

  await page.getByRole('link', { name: 'Clear filters' }).click();
  await page.getByRole('button', { name: 'Collect garbage' }).click();
  await press(page, 'Apply to 2 sites');
  await press(page, 'Done');
  for (const shop of shops) expect(await shop.api('GET', '/mesh/jobs?kind=gc')).toHaveLength(1);

  await shops[1].stop();
  await page.getByRole('button', { name: 'Prefetch an image' }).click();
  await dialog.getByLabel('Image').fill('library/till:v1');
  await press(page, 'Apply to 2 sites');
  await expect(dialog).toContainText('Done at 1 of 2 sites, failed at 1.', NOTICED);
  expect(await violations(page)).toEqual([]);
  await shops[1].start();
  await expect.poll(async () => (await office.request('/api/v2.0/mesh/ping?site=shop-2')).status, NOTICED).toBe(200);
  await press(page, 'Try again');
  await expect(dialog).toContainText('Done at 2 of 2 sites.');

  for (const [old, name] of [
    ['shop-1', 'shop-kiel'],
    [office.name, 'hq'],
  ]) {
    await open(page, office, `/mesh/sites/${old}`);
    await page.getByRole('button', { name: 'Rename' }).click();
    await page.getByLabel('Name of the site').fill(old === 'shop-1' ? 'shop-2' : 'Not a name!');
    await press(page, 'Rename');
    await expect(dialog.getByRole('alert')).toBeVisible();
    await page.getByLabel('Name of the site').fill(name);
    await press(page, 'Rename');
    if (old === 'shop-1') {
      // The administrator may sign in there by its name.
      await page.getByLabel('Rename it anyway').check();
      await expect(dialog.getByRole('alert')).toContainText('admin');
      await press(page, 'Rename');
    }
    await expect(page.getByRole('heading', { level: 1 })).toHaveText(name);
    await expect(page.getByRole('heading', { name: 'Membership' })).toBeVisible();
  }
  await expect(page.getByRole('banner')).toContainText('hq');
});

test('a policy of a proxy cache brings an image to the shops, and keeps its window', async ({ page, nodes }) => {
  const [{ office }, upstream] = await Promise.all([makeShops(nodes, 2), nodes.first()]);
  await pushImage(upstream, 'library/nginx:1.27');
  await office.api('POST', '/registries', { name: 'public', type: 'docker-registry', url: upstream.url });
  await office.api('POST', '/projects', { project_name: 'hub', registries: ['public'] });
  const dialog = page.getByRole('dialog');
  await open(page, office, '/projects/hub?tab=replication');
  await page.getByRole('button', { name: 'New policy' }).click();
  await expect(dialog).toContainText('Exact names at the upstream');
  await dialog.getByLabel('Name', { exact: true }).fill('base');
  await dialog.getByLabel('Repositories').fill('library/nginx');
  await dialog.getByLabel('Tags').fill('1.27');
  await press(page, 'Next');
  await dialog.getByLabel('Sites', { exact: true }).fill('tier=stores');
  await expect(dialog).toContainText('No site matches.');
  await dialog.getByLabel('Sites', { exact: true }).clear();
  await press(page, 'tier=store');
  await expect(dialog).toContainText('Matches 2 of 3 sites: shop-1, shop-2.');
  expect(await violations(page)).toEqual([]);
  for (const button of ['Next', 'Preview', 'Save']) await press(page, button);
  await expect(row(page, 'base')).toContainText(/Complete\s*2 of 2/, NOTICED);

  await page.getByRole('link', { name: 'base' }).click();
  await expect(page.getByRole('definition').filter({ hasText: /^tier=store/ })).toBeVisible();
  await expect(row(page, 'shop-1')).toContainText('1 of 1');
  await page.getByRole('button', { name: 'Edit' }).click();
  for (const button of ['3. Transfer', 'Add a window']) await press(page, button);
  await dialog.getByLabel('Days of window 1').selectOption('Weekend');
  await dialog.getByLabel('End of window 1').selectOption('24:00');
  await dialog.getByLabel('Time zone').selectOption('Europe/Berlin');
  expect(await violations(page)).toEqual([]);
  for (const button of ['Preview', 'Save']) await press(page, button);
  await expect(page.getByRole('definition').last()).toContainText(/Sat.Sun 22:00-(24|00):00.*Europe\/Berlin/);
});
