// Replication as the how-to does it in the console.
import { expect, open, test } from './kit';
import { pushImage } from './kit/images';

test('a policy is previewed, saved, watched, given a budget and residency, and rolled back', async ({
  page,
  nodes,
}) => {
  const office = await nodes.first();
  await office.api('POST', '/projects', { project_name: 'shop' });
  await pushImage(office, 'shop/till:v1', { steps: [['ADD till /', 200_000]] });
  const store = await nodes.join(office, 'store-1', { labels: { region: 'eu', tier: 'store' } });
  await nodes.join(office, 'depot-us', { labels: { region: 'us' } });
  await expect.poll(async () => (await office.api('GET', '/mesh/sites')).level).toBeGreaterThanOrEqual(2);
  const dialog = page.getByRole('dialog');
  const press = (name: string) => dialog.getByRole('button', { name, exact: true }).click();

  await open(page, office, `/mesh/sites/${office.name}`);
  await page.getByRole('button', { name: /labels/i }).click();
  await dialog.getByRole('textbox').fill('region=eu');
  await press('Save');
  await expect(dialog).toHaveCount(0);

  await open(page, office, '/replication?tab=policies');
  await page.getByRole('button', { name: 'New policy' }).click();
  await dialog.getByLabel('Name', { exact: true }).fill('releases');
  await dialog.getByLabel('Project', { exact: true }).selectOption('shop');
  await dialog.getByLabel('Tags', { exact: true }).fill('v*');
  for (const button of ['Next', 'region=eu', 'tier=store', 'region=us']) await press(button);
  await expect(dialog.getByLabel('Sites', { exact: true })).toHaveValue('region=eu&tier=store region=us&tier=store');
  await dialog.getByLabel('Sites', { exact: true }).fill('region=eu & tier=store');
  await expect(dialog.getByRole('button', { pressed: true })).toHaveText(['region=eu', 'tier=store']);
  await press('Next');
  await dialog.getByLabel('Rate for each site').fill('fast');
  await press('Preview');
  await expect(dialog.getByRole('alert')).toContainText(/rate/i);
  await dialog.getByLabel('Rate for each site').fill('');
  await press('Preview');
  await expect(dialog.getByRole('status')).toContainText(/1 image .* at 1 site/);
  expect((await office.api('GET', '/mesh/replication-status')).policies).toEqual([]);
  await press('Save');
  await expect(dialog).toHaveCount(0);
  await expect(page.getByRole('row', { name: /releases/ })).toContainText(/Complete\s*1 of 1/, { timeout: 60_000 });

  // A change after the preview needs a new one.
  await page.getByRole('link', { name: 'releases', exact: true }).click();
  await page.getByRole('button', { name: 'Edit' }).click();
  await press('2. Sites');
  await press('eu');
  // A long plan comes from its job.
  const job = await office.api('POST', '/mesh/jobs', { kind: 'plan' });
  await page.route(/plan\?background/, (route) => route.fulfill({ json: { job: job.id } }), { times: 1 });
  await press('Preview');
  await expect(dialog.getByRole('status')).toContainText(/1 image .* at 1 site/);
  await expect(dialog.getByRole('button', { name: 'Save' })).toBeVisible();
  await press('3. Transfer');
  await dialog.getByLabel('Monthly budget for each site').fill('1MB');
  await press('Preview');
  await press('Save');
  await expect(dialog).toHaveCount(0);
  await expect(page.getByRole('row', { name: /store-1/ })).toContainText(/of 977/, { timeout: 60_000 });
  await expect
    .poll(() => store.run('replication', 'policy', 'show', 'releases', '--project', 'shop'))
    .toMatch(/1000000|1 ?MB/);
  await pushImage(office, 'shop/till:v2', { steps: [['ADD larger /', 3_000_000]] });

  await expect(page.getByRole('row', { name: /store-1/ })).toContainText(/Budget used up.*shop\/till:v2/s, {
    timeout: 60_000,
  });
  await open(page, office, '/replication');
  await page.getByRole('button', { name: /^eu: 0\/1/ }).click();
  await expect(dialog.getByRole('row', { name: /store-1/ })).toContainText(/budget/i);
  await press('Close');

  await page.getByRole('link', { name: 'Policies' }).click();
  await page.getByRole('link', { name: 'releases', exact: true }).click();
  await page.getByRole('button', { name: 'Roll back to version 1' }).click();
  await press('Roll back');
  await expect(dialog).toHaveCount(0);
  await expect(page.getByRole('row', { name: /store-1/ })).toContainText(/Complete.*2 of 2/s, { timeout: 60_000 });
});

test('a rule pulls from an outside registry, and its log says what was copied', async ({ page, nodes }) => {
  const [office, outside] = await Promise.all([nodes.first(), nodes.first()]);
  await pushImage(outside, 'library/nginx:1.27');
  await office.api('POST', '/registries', { name: 'hub', type: 'docker-registry', url: outside.url });
  const dialog = page.getByRole('dialog');

  await open(page, office, '/replication?tab=outside');
  await page.getByRole('button', { name: 'New rule' }).click();
  await dialog.getByLabel('Name', { exact: true }).fill('base');
  await dialog.getByLabel('Direction').selectOption('Pull from the upstream');
  await dialog.getByLabel('Upstream', { exact: true }).selectOption('hub');
  await dialog.getByLabel('Repositories').fill('library/nginx');
  await dialog.getByRole('button', { name: 'Save' }).click();
  await page.getByRole('link', { name: 'base' }).click();
  await page.getByRole('button', { name: 'Run now' }).click();
  await expect(page.getByRole('row', { name: /Execution/ })).toContainText('Succeeded');
  await page.getByRole('link', { name: /Execution/ }).click();
  await page.getByRole('button', { name: /^Log of/ }).click();
  await expect(dialog).toContainText('1.27');
  await office.learns('/v2/library/nginx/manifests/1.27');
});
