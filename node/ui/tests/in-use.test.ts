// The images in use at a site, from the problem on Home to the set.
import { expect, open, test } from './kit';
import { pushImage } from './kit/images';

test('a problem leads to the images that need the uplink, and a block names their site', async ({ page, nodes }) => {
  const office = await nodes.first();
  const shop = await nodes.join(office, 'shop');
  const { digest } = await pushImage(shop, 'library/till:1');
  const images = [{ image: `${shop.host}/library/till:1` }, { image: 'nginx:1.27' }];
  await shop.api('PUT', '/mesh/node/image-sets/cluster', { images });

  await open(page, office, '/mesh');
  await expect(page.getByRole('row', { name: /shop.*1 of 2 pullable/ })).toBeVisible();
  await open(page, office, '/');
  await page.getByText('At shop, 1 of 2 images in use can be pulled without the uplink.').click();
  await page.getByRole('link', { name: 'Open the images in use' }).click();
  await expect(page.getByRole('row', { name: /nginx:1.27.*has no proxy cache/ })).toBeVisible();

  await office.api('PUT', `/mesh/denials/${digest}`, { reason: 'Leaks a key' });
  await open(page, office, '/security?tab=denied');
  await expect(page.getByRole('row', { name: /In use at shop/ })).toBeVisible();
  await shop.stop();
  await page.reload();
  await expect(page.getByText('The images in use are unknown at shop')).toBeVisible();
});

test('a set is deleted, and a project asks for copies of a push', async ({ page, nodes }) => {
  const site = await nodes.first();
  await site.api('PUT', '/mesh/node/image-sets/host', { images: [] });
  await open(page, site, `/mesh/sites/${site.name}?tab=use`);
  await page.getByRole('button', { name: 'Delete set' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Delete' }).click();
  await expect(page.getByText('No cluster or host reports')).toBeVisible();

  await open(page, site, '/projects/library?tab=settings');
  await page.getByLabel('Copies before a push is acknowledged').fill('2');
  await page.keyboard.press('Enter');
  await expect.poll(async () => (await site.api('GET', '/projects/library')).metadata.push_copies).toBe('2');
});
