// The images that only one place has, and the promotion of an image.
import type { Page } from '@playwright/test';
import { expect, open, test } from './kit';
import { violations } from './kit/axe';
import { pushImage } from './kit/images';

async function look(page: Page, name: string) {
  for (const width of [360, 820, 1440]) {
    await page.setViewportSize({ width, height: 900 });
    await page.screenshot({ path: test.info().outputPath(`${name}-${width}.png`), fullPage: true });
    expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBeLessThanOrEqual(width);
  }
  expect(await violations(page)).toEqual([]);
}

test('an image that only one site has is named, and is promoted under one tag', async ({ page, nodes }) => {
  const office = await nodes.first();
  await nodes.join(office, 'shop', { labels: { region: 'south' } });
  await office.api('POST', '/projects', { project_name: 'prod' });
  await pushImage(office, 'library/till:pr-17', { steps: [['ADD till', 2 ** 18]] });
  const sole = async () => (await office.api('GET', '/mesh/node/status')).copies?.only_at_sites?.length;
  await expect.poll(sole, { timeout: 60_000 }).toBe(1);

  await open(page, office, '/storage');
  await expect(page.getByRole('table', { name: 'Only in one place' })).toContainText('library/till:pr-17');
  await look(page, 'only');

  await page.goto(`${office.url}/ui/images/library/till@pr-17`);
  await page.getByRole('button', { name: 'Promote' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('Repository').fill('prod/till');
  await dialog.getByLabel('Tag').fill('stable');
  await look(page, 'promote');
  await dialog.getByRole('button', { name: 'Copy', exact: true }).click();
  await expect(page.getByText('The image is now prod/till:stable.')).toBeVisible();
  const tags = await office.api('GET', '/projects/prod/repositories/till/artifacts/stable/tags');
  expect(tags.map((tag: any) => tag.name)).toEqual(['stable']);
});
