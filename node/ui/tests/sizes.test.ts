// The pages of a fleet at three sizes, with simulated answers. `OUT=folder` keeps a picture of each view, width and theme.
import type { Page } from '@playwright/test';
import { expect, open, settled, test } from './kit';
import { violations } from './kit/axe';
import { simulateFleet } from './kit/fleet';
import { pushImage } from './kit/images';

async function inspect(page: Page, name: string) {
  await settled(page);
  expect.soft(await violations(page), name).toEqual([]);
  for (const width of [390, 820, 1440]) {
    await page.setViewportSize({ width, height: 860 });
    await expect.poll(() => page.evaluate(() => document.documentElement.scrollWidth), name).toBeLessThanOrEqual(width);
    await expect.poll(() => page.evaluate(() => document.documentElement.scrollHeight), name).toBeLessThan(4_000);
    for (const colorScheme of process.env.OUT ? (['dark', 'light'] as const) : []) {
      await page.emulateMedia({ colorScheme });
      await page.screenshot({
        path: `${process.env.OUT}/${name}-${width}-${colorScheme}.png`,
        animations: 'disabled',
        fullPage: true,
      });
    }
  }
}

for (const [size, offline] of [
  [8, 1],
  [42, 3],
  [5000, 385],
]) {
  test(`${size} sites fit three widths, and the offline ones come first`, async ({ page, nodes }) => {
    await simulateFleet(page, size);
    const office = await nodes.first();
    await office.api('POST', '/projects', { project_name: 'shop' });
    await pushImage(office, 'shop/till:prod');
    await open(page, office, '/');
    await expect(page.getByRole('list', { name: 'Problems' }).getByRole('listitem')).toHaveCount(1);
    await expect(page.getByRole('main')).toContainText(
      /till:v3\s*CVE-2099-0001\s*In use at shop-1, .*1 manifest in use not scanned/s,
    );
    const releases = page.getByRole('table', { name: 'Releases' }).locator('tbody tr');
    await expect(releases).toHaveText([/till:prod\s*Canary\s*v4 at shop-1,shop-2/, /till:v4/]);
    const map = page.getByRole('region', { name: /^Map of/ });
    const name = size > 60 ? '48 offline' : 'shop-3: Offline';
    await expect(map.getByRole('group', { name: 'Hub hq' }).getByRole('link', { name }).first()).toBeVisible();
    await expect(map).toContainText(/\d transfers?, \d+\sMiB left/);
    expect(await map.locator('*').count()).toBeLessThan(500);
    await inspect(page, `home-${size}`);
    await page.getByRole('button', { name: '1 finished' }).click();
    await expect(releases.last()).toContainText('shop/scale:v2');
    await releases
      .nth(1)
      .getByRole('button', { name: /^north/ })
      .click();
    await expect(page.getByRole('dialog').getByLabel('Region')).toHaveValue('north');
    await expect(page.getByRole('dialog').locator('tbody tr')).toHaveCount(size > 100 ? 25 : Math.ceil(offline / 2));
    await page.keyboard.press('Escape');
    await page.getByRole('button', { name: `${(size - 2 - offline).toLocaleString('en')} of` }).click();
    await expect(page.getByRole('row', { name: /Offline.*ago.*9\sMiB/ })).toHaveCount(Math.min(offline, 25));
    await inspect(page, `rollout-${size}`);
    await page.keyboard.press('Escape');

    await page.getByRole('link', { name: /^Sites online/ }).click();
    const rows = page.locator('tbody tr');
    await expect(rows.first()).toContainText(/shop-3\b.*Offline.*Behind/s);
    if (size <= 60) await expect(rows.nth(3)).toBeInViewport();
    await expect(map.getByRole('link', { name: /^shop-\d+: Healthy/ })).toHaveCount(
      size > 60 ? 0 : size - 2 - offline - Math.ceil((size - 5) / 30),
    );
    await inspect(page, `sites-${size}`);

    await page.getByLabel('State', { exact: true }).selectOption('Offline');
    await page.getByLabel(new RegExp(`^\\s*Select (all )?${offline} site`)).check();
    await expect(map.getByText('Healthy')).toHaveCount(0);
    await page.getByRole('link', { name: 'Clear filters' }).click();
    await expect(page.getByText(`${offline} of ${size} selected`)).toBeVisible();
    await page.getByRole('searchbox').fill('Tier!=store');
    await expect(rows.getByRole('link')).toHaveText(['hq', 'hub']);
    await expect(page.getByRole('button', { name: 'Edit labels' }), 'hidden sites are not acted on').toHaveCount(0);
    await page.getByRole('button', { name: 'Site', exact: true }).dblclick();
    await expect(rows.getByRole('link')).toHaveText(['hub', 'hq']);

    // The remaining pages have the same form at 42 sites as at 5,000.
    if (size === 42) return;
    if (size === 8) {
      await page.getByRole('link', { name: 'Home' }).click();
      await page.getByRole('button', { name: 'Ended problems' }).click();
      await expect(page.getByRole('row', { name: /shop-3 is offline.*8 minutes/ })).toBeVisible();
      await open(page, office, '/mesh/sites/shop-3');
      await expect(page.getByText('was offline for 8 minutes, online for 20 days, unknown for 10 days')).toBeVisible();
      await inspect(page, 'site');
    }

    await open(page, office, '/replication?tab=lagging');
    await expect(releases).toHaveCount(5);
    if (size > 60) await inspect(page, 'grid');
    await page.getByRole('link', { name: 'shop/till:prod' }).click();
    await expect(page.getByRole('table', { name: 'What runs where' }).getByRole('row').nth(3)).toContainText(
      /shop-3\s*Unknown/,
    );
    await inspect(page, `release-${size}`);
    await open(page, office, '/audit');
    await expect(page.getByText(/^Entries of shop-3\b/)).toBeVisible();
    await inspect(page, `audit-${size}`);
  });
}
