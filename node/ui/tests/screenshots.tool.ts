// Makes the pictures of the README and the manual, from a real mesh on the loopback: `npm run screenshots`.
import { writeFileSync } from 'node:fs';
import { expect, open, settled, test } from './kit';
import { pull, pushImage } from './kit/images';
import { makeSample } from './kit/sample';

test('screenshots', async ({ page, nodes }) => {
  const { office, shop, plant } = await makeSample(nodes);
  const [, , ferry] = [
    await nodes.join(office, 'shop-kiel', { labels: { region: 'north', uplink: 'harbour-1' } }),
    await nodes.join(office, 'hub-lisbon', { labels: { region: 'west' }, authority: true }),
    await nodes.join(office, 'ferry-aurora', { labels: { region: 'at-sea' } }),
  ];
  writeFileSync(`${office.folder}/passphrase`, 'a passphrase for the pictures');
  await office.run('mesh', 'root', 'export', 'root.key', '--passphrase-file', 'passphrase', '--yes');
  nodes.cut(ferry);

  // Some traffic for the charts, for two minutes and until the ferry is missed.
  const end = Date.now() + 120_000;
  for (let round = 0; Date.now() < end; round++) {
    if (round % 9 === 0) await pushImage(plant, `plant/press:build-${round}`, { steps: [[`COPY ${round}`, 400_000]] });
    if (round % 9 === 4) await pull(office, 'plant/press', `build-${round - 4}`);
    await pull(office, round % 3 ? 'shop/till' : 'hub/library/nginx', round % 3 ? '1.5' : '1.27');
    await page.waitForTimeout(900 + 700 * Math.sin(round / 11));
  }

  const save = async (name: string) => {
    await settled(page);
    await expect(page.locator('[data-live=streaming]')).toBeAttached();
    await page.screenshot({ path: `../../docs/images/${name}.png` });
  };
  await open(page, office, '/');
  await expect(page.getByRole('link', { name: 'Open ferry-aurora' })).toBeVisible();
  await save('home');
  await open(page, office, '/mesh');
  await expect(page.getByRole('img', { name: /^Map of 6 sites and [1-9]/ })).toBeVisible();
  await save('sites');
  await page.emulateMedia({ colorScheme: 'dark' });
  await open(page, shop, '/images/shop/till@1.5?tab=layers');
  await save('image');
});
