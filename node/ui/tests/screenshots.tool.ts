// Makes the pictures of the README and the manual, from a real mesh on the loopback: `npm run screenshots`.
// It runs two hubs and twelve shops, or as many as SHOPS says. Install the font Inter first (Debian: fonts-inter).
import { writeFileSync } from 'node:fs';
import { expect, open, settled, test } from './kit';
import { pull, pushImage } from './kit/images';
import { DATABASE, pushDatabase, pushScannable, scanned, WITH_TRIVY } from './kit/security';
import type { Site } from './kit/site';

const SHOPS = Number(process.env.SHOPS ?? 12);
const PATIENT = { timeout: 300_000 };

test('screenshots', async ({ page, nodes }) => {
  test.setTimeout(1_200_000);
  const [office, upstream] = await Promise.all([nodes.first(WITH_TRIVY), nodes.first()]);
  await office.api('POST', '/mesh/site-name', { site: office.name, name: 'hq' });
  await office.api('POST', '/mesh/labels', { site: 'hq', labels: { region: 'north' } });
  await office.api('POST', '/projects', { project_name: 'shop' });
  await office.api('POST', '/registries', { name: 'public-hub', type: 'docker-registry', url: upstream.url });
  await office.api('POST', '/projects', { project_name: 'hub', registries: ['public-hub'] });
  await pushImage(upstream, 'library/nginx:1.27', { steps: [['ADD nginx.tar /', 2_000_000]] });
  await office.api('POST', '/mesh/policies', {
    name: 'releases',
    sites: ['tier=store'],
    scope: 'p',
    project_id: (await office.api('GET', '/projects/shop')).project_id,
  });
  await pushDatabase(office);
  await office.api('PUT', '/configurations', { scanner_database: DATABASE });
  await nodes.join(office, 'depot', { labels: { region: 'south' }, authority: true });
  const shops: Site[] = [];
  for (let number = 1; number <= SHOPS; number++) {
    // On the loopback, only a metered site becomes a leaf.
    const labels = { region: number <= SHOPS / 2 ? 'north' : 'south', tier: 'store', metered: 'true' };
    const { token } = await office.api('POST', '/mesh/invitations', { site: `shop-${number}`, labels });
    const shop = nodes.machine(`shop-${number}`);
    await shop.run('mesh', 'join', token);
    shops.push(await shop.start());
  }
  writeFileSync(`${office.folder}/passphrase`, 'a passphrase for the pictures');
  await office.run('mesh', 'root', 'export', 'root.key', '--passphrase-file', 'passphrase', '--yes');

  /** Pushes a release, and pulls through the cache for the charts until so many shops store it. */
  async function release(name: string, stored: number) {
    const steps: [string, number][] = [
      ['ADD debian-bookworm.tar /', 900_000],
      ['RUN apt-get install -y libssl3 ca-certificates', 300_000],
      [`COPY ${name.replace(':', '-')} /usr/bin/`, 1_200_000],
    ];
    await pushImage(office, `shop/${name}`, { steps });
    const earliest = Date.now() + 30_000;
    await expect(async () => {
      await pull(office, 'hub/library/nginx', '1.27');
      expect(Date.now()).toBeGreaterThan(earliest);
      expect((await office.api('GET', '/mesh/rollouts')).rollouts[0].stored).toBe(stored);
    }).toPass({ ...PATIENT, intervals: [300, 300, 500, 1_000, 2_000, 4_000] });
  }
  const [closed, ...broken] = [0.15, 0.4, 0.8].map((share) => shops[Math.floor(SHOPS * share)]);
  const digest = await pushScannable(office, 'vulnerable', 'shop/scale:2.0');
  await release('till:1.4', SHOPS);
  await office.api('POST', '/projects/shop/repositories/till/artifacts/1.4/tags', { name: 'prod' });
  await office.api('POST', '/projects/shop/repositories/scale/artifacts/2.0/scan', {});
  await scanned(office, 'shop/scale:2.0');
  for (const shop of [shops[0], shops[2], shops[6]])
    await shop.run('keep', 'tills', '--image', `${shop.host}/shop/scale@${digest}`);
  await closed.stop();
  await office.api('POST', '/mesh/closed-sites/close', {
    sites: [closed.name],
    until: Date.now() + 9 * 86_400_000,
    note: 'Renovation',
  });
  await release('signage:3.2', SHOPS - 1);
  await Promise.all(broken.map((shop) => shop.stop('SIGKILL')));
  await release('till:1.5', SHOPS - 3);
  await expect.poll(async () => (await office.api('GET', '/mesh/rollouts')).rollouts[0].offline, PATIENT).toBe(3);
  await office.run('tag', 'move', 'shop/till:prod', '--to', '1.5', '--at', 'shop-1,shop-7', '--wait');

  const save = async (name: string) => {
    await settled(page);
    await expect(page.locator('[data-live=streaming]')).toBeAttached();
    await page.screenshot({ path: `../../docs/images/${name}.png`, animations: 'disabled' });
  };
  page.setDefaultTimeout(90_000);
  await open(page, office, '/');
  await expect(page.getByText('Sites offline')).toBeVisible(PATIENT);
  await expect(page.getByRole('button', { name: '2 of 2 sites', exact: true })).toBeVisible(PATIENT);
  await page.setViewportSize({ width: 1360, height: 910 });
  await save('home');
  await page.setViewportSize({ width: 1360, height: 860 });
  await page.getByRole('button', { name: `${SHOPS - 3} of ${SHOPS} sites` }).click();
  await save('rollout');
  await open(page, office, '/mesh');
  for (const { name } of broken) await page.getByLabel(`Select ${name}`, { exact: true }).check();
  await save('sites');
  await page.emulateMedia({ colorScheme: 'dark' });
  await open(page, office, '/images/shop/till@1.5?tab=layers');
  await save('image');
});
