// What a page predicts is what a real request gets.
import { generateKeyPairSync } from 'node:crypto';
import { expect, open, test } from './kit';
import { pull, pushImage, pushIndex } from './kit/images';
import { makeSigner } from './kit/security';
import type { Site } from './kit/site';

const run = (site: Site, line: string) => site.run(...line.split(' '));

test('Check access finds an immutable tag, a full quota and read-only mode', async ({ page, nodes }) => {
  const office = await nodes.first();
  await pushImage(office, 'library/app:v1');
  await open(page, office, '/why?action=push&image=library/app:v1');
  await expect(page.getByText('admin may push library/app:v1.')).toBeVisible();
  for (const [command, action, tag, reason] of [
    ['immutable create all --project library --tag v*', 'delete', 'v1', /immutable by the rule all/],
    ['project edit library --quota 1KiB', 'push', 'new', /the project uses [\d.]+ \w+ of its 1\.0 KiB/],
    ['settings set read_only=true', 'delete', 'new', /the system is set read-only/],
  ] as const) {
    await run(office, command);
    await page.goto(`${office.url}/ui/why?action=${action}&image=library/app:${tag}`);
    await expect(page.getByText(`admin may not ${action} library/app:${tag}.`)).toBeVisible();
    await expect(page.getByRole('row', { name: /^Refused/ })).toContainText(reason);
  }
});

test('a cache names the platforms that need the uplink, and a test changes the health', async ({ page, nodes }) => {
  const [office, upstream] = [await nodes.first(), await nodes.first()];
  const amd64 = await pushImage(upstream, 'library/app');
  await pushIndex(upstream, 'library/app:v1', [
    amd64,
    await pushImage(upstream, 'library/app', { architecture: 'arm64' }),
  ]);
  await run(office, `upstream create hub --url ${upstream.url} --private-address`);
  await run(office, 'project create cache --upstream hub --freshness ttl=10m');
  await open(page, office, '/upstreams');
  await page.getByRole('link', { name: 'hub' }).click();
  await expect(page.getByText('Unknown', { exact: true })).toBeVisible();
  await page.getByRole('button', { name: 'Test' }).click();
  await expect(page.getByRole('definition').first()).toContainText(/Healthy\s*Last asked .* ago/);

  await office.request('/v2/cache/library/app/manifests/v1');
  await pull(office, 'cache/library/app', amd64.digest);
  await upstream.stop();
  await page.getByRole('button', { name: 'Test' }).click();
  await expect(page.getByRole('definition').first()).toContainText(/Failing.*can't be reached/s);
  await page.getByRole('link', { name: 'Home' }).click();
  await expect(page.getByText('The last request to the upstream hub failed.')).toBeVisible({ timeout: 30_000 });

  await page.goto(`${office.url}/ui/images/cache/library/app@v1?tab=sites`);
  await expect(page.getByText('linux/amd64 can be pulled')).toBeVisible();
  await expect(page.getByText("linux/arm64 can't be pulled: not stored")).toBeVisible();
});

test('gates name an exception, no signer for a foreign key, and count an index once', async ({ page, nodes }) => {
  const office = await nodes.first();
  const [ci, stranger] = await Promise.all([makeSigner(office), makeSigner(office)]);
  await office.api('POST', '/mesh/trust-entries', { name: 'ci', material: ci.publicKey, scope: 'g' });
  const [excepted, foreign] = [await pushImage(office, 'library/app:old'), await pushImage(office, 'library/app:odd')];
  const platforms = ['amd64', 'arm64'].map((architecture) => pushImage(office, 'library/app', { architecture }));
  await pushIndex(office, 'library/app:both', await Promise.all(platforms));
  await stranger.sign('library/app', foreign.digest);
  await run(office, 'gate create production --project library --signed ci --mode enforce');
  const exception = `--repository app --rule unsigned --digest ${excepted.digest} --expires-in 1d --reason old`;
  await run(office, `exception create old --project library ${exception}`);

  await open(page, office, '/images/library/app@old');
  await expect(page.getByText('but only by an exception to the gate production.')).toBeVisible();
  await page.goto(`${office.url}/ui/images/library/app@odd?tab=signatures`);
  await expect(
    page
      .getByRole('row', { name: /Does not count/ })
      .getByRole('cell')
      .nth(1),
  ).not.toHaveText('ci');
  await page.goto(`${office.url}/ui/projects/library/dry-run`);
  await expect(page.getByText('would block 2 of 3 images.')).toBeVisible();
});

test('a collection says what went to the trash, also after an idle one', async ({ page, nodes }) => {
  const office = await nodes.first('gc.exists_lease = "1ms"');
  const { digest } = await pushImage(office, 'library/app:v1');
  await run(office, `artifact delete library/app@${digest} --yes`);
  await run(office, 'recycle-bin empty --yes');
  await run(office, 'gc');
  await open(page, office, '/storage');
  const row = page.getByRole('row', { name: /^Garbage collection/ });
  await expect(row).toContainText(/Moved \d+ blobs \(.*\) to the trash/);
  await run(office, 'gc');
  await page.reload();
  await expect(row).toContainText(/Nothing was freed.*Moved \d+ blobs/s);
});

test('a block names its images, and the page of a pending tag says why it waits', async ({ page, nodes }) => {
  const main = page.getByRole('main');
  const [office, upstream] = await Promise.all([nodes.first(), nodes.first()]);
  const platform = await pushImage(office, 'library/scale');
  await pushIndex(office, 'library/scale:2.0', [platform]);
  const till = await pushImage(office, 'library/till:1.5', { annotations: { version: '1.5' } });
  const cached = await pushImage(upstream, 'library/nginx:1.27', { annotations: { version: '1.27' } });
  await office.api('POST', '/registries', { name: 'hub', type: 'docker-registry', url: upstream.url });
  await office.api('POST', '/projects', { project_name: 'hub', registries: ['hub'] });
  await pull(office, 'hub/library/nginx', '1.27');
  const blocks = [
    [platform.digest, 'library/scale:2.0'],
    [till.digest, 'library/till:1.5'],
    [cached.digest, 'hub/library/nginx:1.27'],
    [`sha256:${'0'.repeat(64)}`, 'Not stored at this site'],
  ];
  for (const [digest] of blocks) await office.api('PUT', `/mesh/denials/${digest}`, { reason: 'A leak' });
  await open(page, office, '/security?tab=denied');
  for (const [digest, name] of blocks) await expect(main.getByRole('row', { name: digest })).toContainText(name);

  const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const material = publicKey.export({ type: 'spki', format: 'pem' });
  await office.api('POST', '/mesh/trust-entries', { name: 'ci', material, scope: 'g' });
  await office.api('POST', '/mesh/gates', { name: 'signed', signed: ['ci'], hold: true, mode: 'enforce', scope: 'g' });
  for (const tag of ['1.5', '1.6']) await pushImage(office, `library/till:${tag}`, { annotations: { new: tag } });
  await open(page, office, '/images/library/till@1.5');
  await expect(main).toContainText('A newer push of 1.5 waits');
  await open(page, office, '/images/library/till@1.6');
  await expect(main).toContainText(/The tag 1\.6 was pushed, and waits until its image passes the gates\..*sign/s);
  await expect(main).not.toContainText('has no tag');
  await open(page, office, '/images/library/till@1.7');
  await expect(main).toContainText('has no tag 1.7');
});
