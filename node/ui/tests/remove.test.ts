// Removing a site that has the last copy of an image.
import { expect, open, test } from './kit';
import { pushImage } from './kit/images';

test('a running site hands its last copies over, and an offline one is removed only by force', async ({
  page,
  nodes,
}) => {
  const office = await nodes.first('storage.second_copy = false');
  const shop = await nodes.join(office, 'shop');
  const van = await nodes.join(office, 'van');
  for (const site of [shop, van]) {
    await pushImage(site, `library/${site.name}:1`, { steps: [[`RUN at ${site.name}`, 200_000]] });
    await office.learns(`/v2/library/${site.name}/manifests/1`);
  }
  await van.stop();
  const dialog = page.getByRole('dialog');
  async function begin(name: string) {
    await open(page, office, `/mesh/sites/${name}`);
    await page.getByRole('button', { name: 'Remove' }).click();
    await page.getByLabel(`Type ${name} to confirm`).fill(name);
    await expect(dialog.getByRole('listitem').filter({ hasText: `library/${name}:1` })).toBeVisible({
      timeout: 60_000,
    });
  }

  await begin('van');
  await expect(dialog).toContainText('The site is offline');
  await expect(dialog.getByRole('button', { name: 'Remove' })).toBeDisabled();
  await dialog.getByLabel('Remove it anyway').check();
  await dialog.getByRole('button', { name: 'Remove' }).click();
  await expect(page.getByText('Removed', { exact: true })).toBeVisible();

  await begin('shop');
  await dialog.getByRole('button', { name: 'Hand over and remove' }).click();
  await expect(page.getByText('Removed', { exact: true })).toBeVisible();
  expect(await office.run('mesh', 'image', 'library/shop:1', '--output', 'json')).toContain('"whole"');

  await open(page, office, '/');
  const problem = page.getByRole('listitem').filter({ hasText: '1 image has no copy at any site.' });
  await expect(problem).toContainText('library/van:1', { timeout: 60_000 });
});
