// Jobs, storage, configuration, upstreams and the API explorer.
import { appendFileSync, renameSync, writeFileSync } from 'node:fs';
import { expect, open, test } from './kit';
import { violations } from './kit/axe';
import { pull, pushImage } from './kit/images';
import { PASSWORD } from './kit/site';

test('upkeep is run and scheduled at another site', async ({ page, sample }) => {
  await open(page, sample.office, '/storage');
  await page.getByRole('combobox', { name: 'Site' }).selectOption('shop-hamburg');
  // The shop stores the one image that it pulled.
  await expect(page.getByRole('row', { name: /^shop/ })).toContainText(/^shop\s*1\.3\sMiB/);
  await page.getByRole('button', { name: 'Dry run' }).click();
  await expect(page.getByText(/A collection now would move/)).toBeVisible();
  await page.getByRole('button', { name: 'Run now: Scrub' }).click();
  await expect(page.getByText('Succeeded', { exact: true })).toBeVisible();
  await expect(page.getByText(/^Checked \d+ blobs \(1\.\d MiB\)\. Found no new damage\.$/)).toBeVisible();
  await expect(page.getByRole('group', { name: 'Log' })).toContainText(/blobs read: \d+ \(1\.\d MiB\)/);
  expect(await sample.shop.api('GET', '/mesh/jobs?kind=scrub')).toContainEqual(
    expect.objectContaining({ started_by: 'admin' }),
  );

  await page.getByRole('main').getByRole('link', { name: 'Jobs' }).click();
  await page.getByRole('link', { name: 'Schedules' }).click();
  await page.getByRole('button', { name: 'Edit the schedule of scrub' }).click();
  await page.getByRole('textbox', { name: 'Schedule' }).fill('36h');
  await page.getByRole('button', { name: 'Save' }).click();
  await expect(page.getByRole('row', { name: /^scrub/ })).toContainText('36h');
  expect((await sample.shop.api('GET', '/mesh/job-schedules/scrub')).is_default).toBe(false);
  await page.getByRole('button', { name: 'Reset the schedule of scrub' }).click();
  await expect(page.getByRole('row', { name: /^scrub/ })).not.toContainText('36h');

  await open(page, sample.office, '/configuration?site=shop-hamburg&only=set');
  await expect(page.getByRole('row', { name: /^http\.listen/ })).toContainText(
    new RegExp(`${sample.shop.host}.*node.toml`),
  );
});

test('space is freed through the form of a job, which tells the result in words', async ({ page, nodes }) => {
  const [main, dialog] = [page.getByRole('main'), page.getByRole('dialog')];
  const office = await nodes.first();
  const { digest } = await pushImage(office, 'library/app:1', { steps: [['ADD app /', 2 << 20]] });
  await office.api('DELETE', `/projects/library/repositories/app/artifacts/${digest}`);

  await open(page, office, '/storage');
  await main.getByRole('button', { name: 'Run now: Garbage collection' }).click();
  await dialog.getByLabel('Free space at once').check();
  await expect(dialog).toContainText("can't be restored");
  await dialog.getByLabel('Dry run').check();
  await expect(dialog).not.toContainText("can't be restored");
  await dialog.getByLabel('Dry run').uncheck();
  await dialog.getByRole('button', { name: 'Run now' }).click();
  await expect(main).toContainText(/Free space at once\s*Yes/);
  await expect(main).toContainText(/Freed 2\.0 MiB\./);
  await open(page, office, '/storage');
  await expect(main.getByRole('row', { name: /^Garbage collection/ })).toContainText(/Freed 2\sMiB\./);

  await open(page, office, '/jobs?tab=schedules');
  await main.getByRole('button', { name: 'Edit the schedule of audit-purge' }).click();
  await dialog.getByRole('textbox', { name: 'Schedule' }).fill('1d');
  await dialog.getByLabel('Hours to keep').fill('720');
  for (const operation of ['pull', 'login']) await dialog.getByLabel(operation, { exact: true }).check();
  await dialog.getByRole('button', { name: 'Save' }).click();
  await expect(main.getByRole('row', { name: /^audit-purge/ })).toContainText('Hours to keep: 720');
  expect((await office.api('GET', '/mesh/job-schedules/audit-purge')).parameters).toEqual({
    audit_retention_hour: 720,
    include_operations: 'pull,login',
  });

  for (const { kind, fields } of await office.api('GET', '/mesh/job-schedules')) {
    await main.getByRole('button', { name: `Run now: ${kind}`, exact: true }).click();
    await expect(dialog.getByRole('heading')).toHaveText(`Run ${kind} now`);
    for (const { label } of fields) await expect(dialog.getByText(label, { exact: true })).toBeVisible();
    await dialog.getByRole('button', { name: 'Cancel' }).click();
  }
});

test('a back-up runs in read-only mode, and storage shows its schedule and its failure', async ({ page, nodes }) => {
  const office = await nodes.first();
  const folder = `${office.folder}/backups`;
  const row = page.getByRole('row', { name: /^Back-up/ });
  await open(page, office, '/storage');
  await expect(row).toContainText(/Never.*Not scheduled/s);
  await expect(page.getByText('set backup.to')).toBeVisible();

  await office.stop();
  appendFileSync(`${office.folder}/node.toml`, `\nbackup.to = "${folder}"`);
  await office.start();
  await office.api('PUT', '/mesh/job-schedules/backup', { when: '5h' });
  await office.api('PUT', '/configurations', { read_only: true });
  await open(page, office, '/storage');
  await row.getByRole('button', { name: 'Run now' }).click();
  await expect(page.getByText(/^Took back-up 1, /)).toBeVisible();
  await open(page, office, '/storage');
  await expect(row).toContainText(/The back-up is complete\.\s*in 5 hours/);

  renameSync(folder, `${folder}.gone`);
  writeFileSync(folder, '');
  await office.api('POST', '/mesh/jobs', { kind: 'backup' });
  await expect(row).toContainText(/The back-up failed: .*The last complete back-up/s);
});

test('storage shows the history, and the nodes, database and bucket of a cluster', async ({ page, sample }) => {
  const main = page.getByRole('main');
  await open(page, sample.office, '/storage');
  await expect(main).toContainText(/Records in effect\s*[1-9]/);
  await expect(page.getByRole('heading', { name: /^(Nodes|Database|Bucket)$/ })).toHaveCount(0);

  const json = await sample.office.api('GET', '/mesh/node/status');
  const nodes = ['leader', 'follower', 'offline'].map((state, n) => {
    return { name: `node${n}`, address: `10.0.0.1${n}:5003`, version: json.version, state, lag: 7 };
  });
  const unsafe_settings = [{ name: 'sslmode', risk: 'the connection has no TLS' }];
  json.cluster = { nodes, database: { address: 'db/portolan', log_bytes: 1 << 20, unsafe_settings } };
  json.bucket = { url: 's3://images/hq', failure: 'it answers 503', objects: 9, local_bytes: 0, local_limit: 1 << 30 };
  await page.route('**/mesh/node/status', (route) => route.fulfill({ json }));
  await page.reload();
  await expect(page.getByRole('row', { name: /^node\d/ })).toContainText(['Leader', '7 log entries', 'Offline']);
  for (const text of [/db\/portolan\s*State\s*Available/, /sslmode: the/, /State\s*it answers 503/])
    await expect(main).toContainText(text);
  expect(await violations(page)).toEqual([]);
});

test('what one site said is never shown as another site’s', async ({ page, sample }) => {
  await open(page, sample.office, '/storage');
  await expect(page.getByRole('link', { name: 'plant', exact: true })).toBeVisible();
  await page.route('**/mesh/node/usage', (route) => route.fulfill({ status: 503 }));
  await page.getByRole('combobox', { name: 'Site' }).selectOption('shop-hamburg');
  await expect(page.getByRole('alert')).toContainText('503');
  await expect(page.getByRole('link', { name: 'plant', exact: true })).toHaveCount(0);
});

test('traffic is shown by source, link and class', async ({ page, sample: { office, shop } }) => {
  await open(page, office, '/downloads?site=shop-hamburg');
  await page.getByRole('link', { name: 'Traffic' }).click();
  await expect(page.getByRole('row', { name: new RegExp(`^${office.name}.*Pull`) })).toContainText(/Pull\s*1\.3\sMiB/);
  expect(await (await shop.request('/metrics')).text()).toMatch(
    new RegExp(`transfer_bytes_total{peer="${office.name}",direction="received",link="\\w+",class="pull"} \\d{7}\n`),
  );

  const counts = [
    { peer: 'till', direction: 'received', link: 'lan', class: 'pull', bytes: 3 << 20 },
    { peer: 'till', direction: 'sent', link: 'lan', class: 'pull', bytes: 2 << 20 },
    { peer: 'ship', direction: 'received', link: 'relay', class: 'replication', bytes: 1 << 20 },
  ];
  const json = { counts, saved_on_uplink: 3 << 20, saved_by_deltas: 7 << 20, relayed: 5 << 20 };
  await page.route('**/mesh/node/traffic', (route) => route.fulfill({ json }));
  await expect(page.getByRole('row', { name: /^till/ })).toContainText(/LAN\s*Pull\s*3(\.0)?\sMiB\s*2(\.0)?\sMiB/);
  await expect(page.getByRole('row', { name: /^ship/ })).toContainText(/Relay\s*Replication\s*1(\.0)?\sMiB/);
  await expect(page.getByRole('main')).toContainText(/Saved on the uplink\s*3(\.0)?\sMiB\s*75\s?%/);
  await expect(page.getByRole('main')).toContainText(/Saved by deltas\s*7\sMiB/);
  await expect(page.getByRole('main')).toContainText(/Relayed for other sites\s*5(\.0)?\sMiB/);
});

test('a relayed link is named as such', async ({ page, sample: { office } }) => {
  const link = {
    from: office.name,
    to: 'plant-porto',
    path: 'relay',
    sent_per_second: 0,
    received_per_second: 0,
    measured: 1,
  };
  await page.route('**/mesh/links', (route) => route.fulfill({ json: { links: [link], silent: [] } }));
  await open(page, office, '/mesh?tab=links');
  await expect(page.getByRole('row', { name: /plant-porto/ })).toContainText('Relay');
});

test('a job shows its log as it grows, and is stopped', async ({ page, sample: { office } }) => {
  const { id } = await office.api('POST', '/mesh/jobs', {
    kind: 'import',
    external: true,
    parameters: { source: 'http://127.0.0.1:1' },
  });
  await open(page, office, `/jobs/${id}`);
  await office.api('POST', `/mesh/jobs/${id}/report`, {
    log: ['copied web:1', '`portolan gc --now` frees deleted ones at once'],
    progress: { done: 1, total: 4, unit: 'images' },
  });
  await expect(page.getByRole('group', { name: 'Log' })).toContainText(/copied web:1.*“Free space at once” frees/s);
  await expect(page.getByText('1 of 4 images')).toBeVisible();
  await page.getByRole('button', { name: 'Stop' }).click();
  await expect(page.getByText(/^Stopp(ing|ed)$/)).toBeVisible();

  const failing = await office.api('POST', '/mesh/jobs', {
    kind: 'import',
    external: true,
    parameters: { source: 'http://127.0.0.1:2' },
  });
  await office.api('POST', `/mesh/jobs/${failing.id}/report`, {
    outcome: { failed: 'a blob is missing: run `portolan scrub`' },
  });
  await open(page, office, `/jobs/${failing.id}`);
  await expect(page.getByText('a blob is missing: run the job “scrub” under “Jobs”', { exact: true })).toBeVisible();
});

test('an upstream is added at a shop with its login, used, changed and deleted', async ({
  page,
  sample: { shop, upstream },
}) => {
  await open(page, shop, '/upstreams');
  await page.getByRole('button', { name: 'Add an upstream' }).click();
  await page.getByLabel('Name', { exact: true }).fill('vendor');
  await page.getByLabel('Address', { exact: true }).fill(upstream.url);
  await page.getByLabel('User name at the upstream').fill('admin');
  await page.getByLabel('Password or token').fill(PASSWORD);
  await page.getByRole('button', { name: 'Save' }).click();
  await page.getByRole('link', { name: 'vendor' }).click();
  await page.getByRole('button', { name: 'Test' }).click();
  await expect(page.getByText('The upstream answers.')).toBeVisible();

  await page.getByRole('button', { name: 'Edit' }).click();
  await page.getByLabel('Description').fill('Tills of our vendor');
  await page.getByRole('button', { name: 'Save' }).click();
  await expect(page.getByText('Tills of our vendor')).toBeVisible();
  await expect(page.getByRole('definition').getByText('admin'), 'the login stays').toBeVisible();

  await shop.api('POST', '/projects', { project_name: 'vendor-cache', registries: ['vendor'] });
  await pull(shop, 'vendor-cache/library/nginx', '1.27');
  await expect(page.getByRole('link', { name: 'vendor-cache/library/nginx' })).toBeVisible();
  await expect(page.getByText('Healthy', { exact: true })).toBeVisible();

  await page.getByRole('button', { name: 'Delete' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Delete' }).click();
  await expect(page.getByRole('alert')).toContainText(/project/);
  await shop.api('DELETE', '/mesh/projects/vendor-cache');
  await page.getByRole('dialog').getByRole('button', { name: 'Delete' }).click();
  await expect(page.getByRole('link', { name: 'public-hub' })).toBeVisible();
  await expect(page.getByRole('link', { name: 'vendor' })).toHaveCount(0);
});

test('the API explorer sends requests with the rights of the session', async ({ page, sample }) => {
  await open(page, sample.office, '/api?q=getRepository', 'ana');
  await page
    .getByRole('link', { name: '/projects/{project_name}/repositories/{repository_name}', exact: true })
    .click();
  await page.getByLabel('project_name').fill('shop');
  await page.getByLabel('repository_name').fill('tools/scale');
  await expect(
    page.getByText(`curl -u ana ${sample.office.url}/api/v2.0/projects/shop/repositories/tools%252Fscale`),
  ).toBeVisible();
  await page.getByRole('button', { name: 'Send GET' }).click();
  await expect(page.getByRole('group', { name: 'Answer' })).toContainText('"name": "shop/tools/scale"');
  await page.getByLabel('project_name').fill('plant');
  await page.getByRole('button', { name: 'Send GET' }).click();
  await expect(page.getByText('Status 404')).toBeVisible();
});
