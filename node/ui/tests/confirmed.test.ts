// What a dialog shows is what it does, also if somebody else acts while it is open.
import type { Page } from '@playwright/test';
import { expect, open, test } from './kit';
import { pushImage } from './kit/images';
import { PASSWORD } from './kit/site';

const CHANGED = 'The outcome has changed since the preview, so nothing was done';
const press = (page: Page, name: string) => page.getByRole('button', { name, exact: true }).first().click();
const submit = (page: Page, name: string) =>
  page.getByRole('dialog').getByRole('button', { name, exact: true }).click();

test('a promotion, a pruning policy and a removal stop when their outcome changes', async ({ page, nodes }) => {
  const office = await nodes.first();
  const shop = await nodes.join(office, 'shop');
  const van = await nodes.join(office, 'van');
  const dialog = page.getByRole('dialog');
  const push = (tag: string, version = tag) => pushImage(office, `library/till:${tag}`, { steps: [[version, 2_000]] });
  const v1 = await push('v1');
  await push('v3');
  await push('prod', 'v1');
  const prod = '/mesh/projects/library/repositories/till/tags/prod';

  await office.api('POST', `${prod}/move`, { to: 'v3', at: 'shop' });
  await open(page, office, '/images/library/till?tab=sites&tag=prod');
  await press(page, 'Promote v3');
  await expect(dialog).toContainText('The override for shop ends');
  await office.api('POST', `${prod}/rollback`, { at: 'shop' });
  await submit(page, 'Promote');
  await expect(dialog.getByRole('alert')).toContainText(CHANGED);
  await expect(dialog).not.toContainText('The override for shop ends');
  expect((await office.api('GET', `${prod}/sites`)).digest).toBe(v1.digest);

  await office.api('POST', '/mesh/policies', { name: 'last', scope: 'g', sites: ['shop'], newest: 1 });
  await open(page, office, '/replication?tab=policies');
  await page.getByRole('main').getByRole('link', { name: 'last', exact: true }).first().click();
  await press(page, 'Edit');
  await dialog.getByRole('button', { name: /^2\./ }).click();
  await dialog.getByLabel('Prune copies').check();
  await submit(page, 'Preview');
  await expect(dialog).toContainText('To prune');
  await push('v4');
  await submit(page, 'Save');
  await expect(dialog.getByRole('alert')).toContainText(CHANGED);
  expect(await office.api('GET', '/mesh/policies?scope=g')).toMatchObject([{ prune: false }]);
  await submit(page, 'Save');
  await expect(dialog).toBeHidden();
  expect(await office.api('GET', '/mesh/policies?scope=g')).toMatchObject([{ prune: true }]);

  await open(page, office, '/mesh/sites/van');
  await office.api('POST', `${prod}/move`, { to: 'v3', at: 'van' });
  await van.stop();
  await press(page, 'Remove');
  await dialog.getByLabel('Type van to confirm').fill('van');
  await dialog.getByLabel('Remove it anyway').check({ timeout: 60_000 });
  await office.api('POST', `${prod}/move`, { to: 'v1', at: 'van', hold: true });
  await submit(page, 'Remove');
  await expect(dialog.getByRole('alert')).toContainText(CHANGED, { timeout: 60_000 });
  await expect(dialog).toContainText('the hold of library/till:prod ends for van', { timeout: 60_000 });
  await dialog.getByLabel('Remove it anyway').check();
  await submit(page, 'Remove');
  await expect(page.getByText('Removed', { exact: true })).toBeVisible({ timeout: 60_000 });
  await expect(page.getByRole('button', { name: 'Revoke', exact: true })).toBeVisible();
  await expect(page.getByRole('main')).not.toContainText('Never');
  expect((await office.api('GET', `${prod}/sites`)).overrides).toEqual([]);

  const since = Date.now() - 120_000;
  await office.api('POST', '/mesh/endings', { site: shop.name, how: 'compromised', since });
  await open(page, office, '/mesh?state=revoked');
  await expect(page.locator('tbody tr')).toHaveText([/shop.*Revoked\s*Time of the theft/s]);
  await open(page, office, '/mesh/sites/shop');
  await expect(page.getByRole('button', { name: 'Correct the revocation' })).toBeVisible();
  await expect(page.locator('dt:text("Time of the theft") + dd time')).toHaveAttribute(
    'datetime',
    new Date(since).toISOString(),
  );
  await expect(page.getByRole('main')).not.toContainText('Never');
});

test('retention lists what it deletes, and asks again after a push', async ({ page, nodes }) => {
  const site = await nodes.first();
  const [main, dialog] = [page.getByRole('main'), page.getByRole('dialog')];
  const push = (tag: string) => pushImage(site, `library/app:${tag}`, { annotations: { tag } });
  const tags = async () => (await (await site.request('/v2/library/app/tags/list')).json()).tags;
  await push('b1');
  await site.api('POST', '/projects/library/retention-rules', { name: 'last', newest: 1 });
  await open(page, site, '/projects/library?tab=retention');
  await press(page, 'Start dry run');
  await expect(main).toContainText('A run would delete 0 of 1 image');
  await push('b2');
  await press(page, 'Run now');
  await expect(dialog.getByRole('listitem')).toHaveText(['app:b1']);
  // The page behind the dialog follows the push.
  const reloaded = page.waitForResponse(/\/projects\/library$/);
  await push('b3');
  await reloaded;
  await submit(page, 'Run now');
  await expect(dialog.getByRole('alert')).toContainText(CHANGED);
  await expect(dialog.getByRole('listitem')).toHaveText(['app:b2', 'app:b1']);
  expect(await tags()).toEqual(['b1', 'b2', 'b3']);
  await submit(page, 'Run now');
  await expect(main.getByRole('row', { name: 'Succeeded' })).toContainText('2 of 3 images');
  await expect(main).not.toContainText('A run would delete');

  await press(page, 'Edit last');
  const [{ id }] = await site.api('GET', '/projects/library/retention-rules');
  await site.api('PUT', `/projects/library/retention-rules/${id}`, { newest: 50 });
  await dialog.getByLabel('Except tags').fill('tmp');
  await submit(page, 'Save');
  await expect(dialog).toBeHidden();
  expect(await site.api('GET', '/projects/library/retention-rules')).toMatchObject([
    { newest: 50, except_tags: ['tmp'] },
  ]);
});

test('forms about accounts and blocks say what they do, and do no more', async ({ page, nodes }) => {
  const site = await nodes.first();
  const [main, dialog] = [page.getByRole('main'), page.getByRole('dialog')];
  const profile = { email: 'ada@example.org', realname: 'Ada' };
  await site.api('POST', '/users', { username: 'ada', password: PASSWORD, ...profile });
  const [{ user_id }] = await site.api('GET', '/users/search?username=ada');
  const ada = `/users/${user_id}`;

  await open(page, site, ada);
  await main.getByLabel(/mail/i).fill('typed@example.org');
  await press(page, 'Save');
  await expect.poll(() => site.api('GET', ada)).toMatchObject({ email: 'typed@example.org' });
  await site.api('PUT', ada, { ...profile, email: 'own@example.org' });
  await main.getByLabel('Comment').fill('Night shift');
  await press(page, 'Save');
  await expect.poll(() => site.api('GET', ada)).toMatchObject({ email: 'own@example.org', comment: 'Night shift' });

  await press(page, 'Set password');
  await expect(dialog).toContainText('All access keys of the user are deleted');
  await submit(page, 'Cancel');
  await press(page, 'Make fleet viewer');
  await expect(dialog).toContainText(/keep the rights of any user.*creating projects/);

  await open(page, site, '/users?tab=groups');
  await press(page, 'New group');
  await dialog.getByLabel('Name', { exact: true }).fill('night');
  await dialog.getByLabel('Add a user').fill('adda');
  await submit(page, 'Create');
  await expect(dialog.getByRole('alert')).toBeVisible();
  expect(await site.api('GET', '/usergroups')).toEqual([]);
  await dialog.getByRole('button', { name: 'Remove adda' }).click();
  await dialog.getByLabel('Add a user').fill('ada');
  await submit(page, 'Create');
  await expect(main.getByRole('row', { name: 'night' })).toContainText('ada');

  const digest = `sha256:${'a'.repeat(64)}`;
  await site.api('PUT', `/mesh/denials/${digest}`, { reason: 'Leaks keys' });
  await open(page, site, '/security?tab=denied');
  await press(page, 'Block a digest');
  await dialog.getByLabel('Digest').fill(digest);
  await expect(dialog).toContainText(/already blocked.*Leaks keys/);
  await dialog.getByLabel('Reason').fill('Again');
  await submit(page, 'Block');
  await expect(main).toContainText('Again');
  await press(page, 'Undo');
  await expect.poll(() => site.api('GET', '/mesh/denials')).toEqual([{ digest, reason: 'Leaks keys' }]);

  const init = { method: 'POST', body: JSON.stringify({ project_name: 'own' }) };
  expect((await site.request('/api/v2.0/projects', init, `ada:${PASSWORD}`)).status).toBe(201);
  await open(page, site, '/projects/own?tab=members', 'ada');
  await main.getByRole('button', { name: /role of ada/ }).click();
  await dialog.getByLabel('Role').selectOption({ label: 'Guest' });
  await expect(dialog).toContainText(/ada is the project’s only administrator.*your own role/s);
  await submit(page, 'Cancel');

  // A default quota is for later projects.
  await site.api('PUT', '/configurations', { storage_per_project: 1 });
  // An administrator accepts another account's project before pushing into it.
  await site.api('PUT', '/projects/own', { metadata: { public: 'false' } });
  await pushImage(site, 'own/app:1');
});
