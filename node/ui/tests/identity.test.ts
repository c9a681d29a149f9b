// Directories, providers, workload trusts and access keys, with a real OpenLDAP and the real oidc-provider.
import type { Locator, Page } from '@playwright/test';
import { expect, open, settled, test } from './kit';
import { violations } from './kit/axe';
import { CLIENT_SECRET, groupDn, PEOPLE, READER, startDirectory, startProvider } from './kit/identity';
import { pushImage } from './kit/images';
import { PASSWORD, type Site } from './kit/site';

// The provider's certificate is signed by the test.
test.use({ ignoreHTTPSErrors: true });

const press = (within: Page | Locator, name: string) => within.getByRole('button', { name, exact: true }).click();
const row = (page: Page, text: string | RegExp) => page.getByRole('row').filter({ hasText: text });
const pulls = async (site: Site, login: string, repository: string) =>
  (await site.request(`/v2/${repository}/manifests/1`, {}, login)).ok;
const pushes = async (site: Site, login: string, repository: string) =>
  (await site.request(`/v2/${repository}/blobs/uploads/`, { method: 'POST' }, login)).ok;

async function fill(within: Page | Locator, values: Record<string, string>) {
  for (const [label, value] of Object.entries(values)) await within.getByLabel(label, { exact: true }).fill(value);
}

async function finish(page: Page, name: string) {
  const button = page.getByRole('dialog').getByRole('button', { name, exact: true });
  await button.click();
  await expect(button).toBeHidden();
}

async function makeProject(site: Site, name: string) {
  await site.api('POST', '/projects', { project_name: name });
  await pushImage(site, `${name}/app:1`);
}

async function giveRole(page: Page, group: string, project: string, role: string) {
  const dialog = page.getByRole('dialog');
  await press(page, `Roles of ${group}`);
  await dialog.getByRole('combobox', { name: 'Project' }).selectOption(project);
  await dialog.getByRole('combobox', { name: 'Role' }).selectOption({ label: role });
  await press(dialog, 'Give the role');
  await expect(dialog.getByRole('row', { name: project })).toContainText(role);
  await press(dialog, 'Close');
}

/** Reads a new key from its dialog, and returns `user:secret`. */
async function takeKey(page: Page, user: string) {
  const dialog = page.getByRole('dialog', { name: 'The access key' });
  const secret = await dialog.getByRole('code').first().innerText();
  const { host } = new URL(page.url());
  await expect(dialog).toContainText(`printf %s ${secret} | docker login ${host} --username ${user} --password-stdin`);
  await finish(page, 'Done');
  return `${user}:${secret}`;
}

/** Waits until the browser is back from a provider. */
async function arrives(page: Page, url: string) {
  await page.waitForURL(url);
  // After a redirect the browser gets the binary's console, also with FRESH=1.
  if (process.env.CONSOLE_FILES) await page.reload();
  await settled(page);
}

test('a directory is connected step by step, its group gets a role, and its people sign in', async ({
  page,
  secondPage,
  nodes,
}) => {
  const [main, dialog] = [page.getByRole('main'), page.getByRole('dialog')];
  const [office, directory] = await Promise.all([nodes.first(), startDirectory(nodes)]);
  await makeProject(office, 'team');

  await open(page, office, '/identity');
  await press(page, 'Add a directory');
  await fill(dialog, {
    Name: 'corp',
    Servers: directory.url,
    'Base DN': 'people',
    'Search account': READER,
    'Password of the search account': 'reader-pw',
  });
  await press(dialog, 'Save');
  await expect(dialog.getByRole('alert')).toContainText('distinguished name');
  await fill(dialog, { 'Base DN': PEOPLE });
  await finish(page, 'Save');
  await expect(row(page, /^Connect/)).toContainText(/Failed.*certificate/s);
  await expect(row(page, /^Connect/)).not.toContainText('--');

  await press(page, 'Edit');
  await fill(dialog, { 'Certificates to trust': directory.root });
  await finish(page, 'Save');
  await expect(main.getByText('All steps passed.')).toBeVisible();
  await expect(row(page, /^Connect/)).toContainText('StartTLS');

  await fill(main, { 'User name': 'ada', Password: 'wrong' });
  await press(page, 'Run the test');
  await expect(row(page, /^Password/)).toContainText('Failed');
  await expect(row(page, groupDn('staff'))).toContainText('Through another group');
  await page.getByRole('button', { name: /^Map cn=R&D/ }).click();
  await expect(dialog.getByLabel('Name', { exact: true })).toHaveValue('R&D, Köln');
  await press(dialog, 'Cancel');
  await press(page, `Map ${groupDn('staff')}`);
  await expect(dialog.getByLabel('Name', { exact: true })).toHaveValue('staff');
  await finish(page, 'Create');
  await expect(row(page, groupDn('staff')).getByRole('cell').nth(1)).toHaveText('staff');
  expect(await violations(page)).toEqual([]);
  const source = page.url();

  await main.getByRole('link', { name: '1 group' }).click();
  await giveRole(page, 'staff', 'team', 'Developer');
  await open(secondPage, office, '/account', null);
  await fill(secondPage, { 'User name': 'ada', Password: 'ada-pw' });
  await press(secondPage.getByRole('main'), 'Sign in');
  await expect(secondPage.getByRole('main')).toContainText(/Source\s*ldap\/corp.*Groups from the source\s*staff/s);
  await expect(secondPage.getByRole('button', { name: 'Change password' })).toHaveCount(0);
  expect(await pushes(office, 'ada:ada-pw', 'team/app')).toBe(true);
  await expect(row(page, 'staff')).toContainText(/ldap\/corp.*ada/s);

  // A local account moves to the directory.
  await office.api('POST', '/users', {
    username: 'robert',
    realname: 'Robert',
    email: 'r@example.org',
    password: PASSWORD,
  });
  await open(page, office, '/users');
  await main.getByRole('link', { name: 'robert' }).click();
  await press(page, 'Change source');
  await dialog.getByLabel('Source', { exact: true }).selectOption('ldap/corp');
  await fill(dialog, { 'Name at the source': 'bob' });
  await finish(page, 'Change source');
  await expect(main).toContainText(/Name at the source\s*bob/);
  expect((await office.request('/v2/', {}, 'robert:bob-pw')).ok).toBe(true);
  await expect(main.getByRole('textbox'), 'the directory owns the name and the address').toHaveCount(1);
  await fill(main, { Comment: 'On leave' });
  await press(main, 'Save');
  await expect(page.getByText('Saved.', { exact: true }).last()).toBeVisible();

  directory.remove('ada');
  await page.goto(source);
  await press(page, 'Read all people now');
  await expect(page.getByText(/Read 2 accounts: .* 1 denied/)).toBeVisible();
  await expect(secondPage.getByText('Your session has ended.')).toBeVisible();
  await open(page, office, '/users');
  await expect(row(page, 'ada@example.org')).toContainText(/ldap\/corp\s*Gone from the source/);

  await open(page, office, '/settings');
  await fill(main, { 'Days without a directory or provider': '0.5' });
  await press(page, 'Save');
  await expect.poll(async () => (await office.api('GET', '/configurations')).login_offline_seconds.value).toBe(43_200);

  await page.goto(source);
  await press(page, 'Disable');
  await finish(page, 'Disable');
  await open(page, office, '/users');
  await expect(row(page, 'robert')).toContainText('Its source is disabled');
  await page.goto(source);
  await press(page, 'Delete');
  await dialog.getByLabel('Type corp to confirm').fill('corp');
  await finish(page, 'Delete');
  await expect(main.getByText('There are only local accounts.')).toBeVisible();
});

test('a provider is added, and its person signs in at a shop, makes a key and signs out at both', async ({
  page,
  nodes,
}) => {
  const [main, dialog] = [page.getByRole('main'), page.getByRole('dialog')];
  const office = await nodes.first();
  const shop = await nodes.join(office, 'shop-kiel');
  const provider = await startProvider(nodes, page, [office, shop]);
  await makeProject(office, 'team');

  await open(page, office, '/identity');
  await press(page, 'Add a provider');
  await fill(dialog, { Name: 'company', Issuer: provider.issuer, 'Client id': 'portolan', 'Client secret': 'wrong' });
  await dialog.getByLabel('Signing out also ends').check();
  await expect(dialog).toContainText(`${office.url}/c/oidc/callback`);
  await dialog.getByText('More options').click();
  await fill(dialog, { 'Certificates to trust': provider.root });
  await finish(page, 'Save');
  await expect(row(page, /^Client/)).toContainText('Failed');
  await press(page, 'Edit');
  await fill(dialog, { 'Client secret': CLIENT_SECRET });
  await finish(page, 'Save');
  await expect(main.getByText('All steps passed.')).toBeVisible();

  await open(page, office, '/users?tab=groups');
  await press(page, 'New group');
  await dialog.getByLabel('Source', { exact: true }).selectOption('oidc/company');
  await fill(dialog, { Name: 'ops', 'Group at the source': 'operators' });
  await finish(page, 'Create');
  await giveRole(page, 'ops', 'team', 'Guest');
  await open(page, office, '/identity');
  await expect(row(page, 'oidc/company')).toBeVisible();

  await open(page, shop, '/account', null);
  const signIn = page.getByRole('link', { name: 'Sign in with company' });
  await expect(signIn).toBeVisible();
  expect(await violations(page)).toEqual([]);
  await signIn.click();
  await page.getByRole('link', { name: 'Cancel' }).click();
  await expect(main).toContainText('the provider ended the log-in');

  await page.goto(`${shop.url}/ui/account`);
  await signIn.click();
  await page.locator('[name=login]').fill('olga');
  await page.locator('[name=password]').fill('any');
  await press(page, 'Sign-in');
  await press(page, 'Continue');
  await arrives(page, `${shop.url}/ui/account`);
  await expect(main).toContainText(/Source\s*oidc\/company.*Groups from the source\s*ops/s);
  await expect(main).toContainText(`portolan login ${shop.host} --provider company`);

  await press(page, 'New access key');
  await fill(dialog, { Name: 'laptop' });
  await press(dialog, 'Create');
  const key = await takeKey(page, 'olga');
  await expect.poll(() => pulls(shop, key, 'team/app')).toBe(true);
  expect(await pushes(shop, key, 'team/app'), 'a guest').toBe(false);

  await press(page, 'Sign out');
  await press(page, 'Yes, sign me out');
  await arrives(page, `${shop.url}/ui/`);
  await page.getByRole('banner').getByRole('link', { name: 'Sign in' }).click();
  await signIn.click();
  await expect(page.locator('[name=password]'), 'the provider asks again').toBeVisible();
});

test('an access key is narrowed, shown once, and deleted by an administrator', async ({ page, sample: { office } }) => {
  const dialog = page.getByRole('dialog');
  await office.api('POST', '/users', {
    username: 'kim',
    realname: 'Kim',
    email: 'kim@example.org',
    password: PASSWORD,
  });
  for (const project of ['keys-near', 'keys-far']) {
    await makeProject(office, project);
    await office.api('POST', `/projects/${project}/members`, { role_id: 2, member_user: { username: 'kim' } });
  }
  await open(page, office, '/account', 'kim');
  await press(page, 'New access key');
  await dialog.getByLabel('Rights').selectOption({ label: 'Pull' });
  await fill(dialog, { Name: 'laptop', Projects: 'keys-near, plant', 'Days until it expires': '7' });
  await press(dialog, 'Create');
  await expect(dialog.getByRole('alert')).toContainText('no project "plant"');
  await fill(dialog, { Projects: 'keys-near' });
  await press(dialog, 'Create');
  const key = await takeKey(page, 'kim');
  await expect(row(page, 'laptop')).toContainText(/Pull\s*keys-near\s*in 7 days/);
  expect(await page.content()).not.toContain(key.slice('kim:'.length));
  expect(await pulls(office, key, 'keys-near/app')).toBe(true);
  expect(await pushes(office, key, 'keys-near/app')).toBe(false);
  expect(await pulls(office, key, 'keys-far/app')).toBe(false);

  await open(page, office, '/users?q=kim');
  await page.getByRole('link', { name: 'kim' }).click();
  await press(page, 'Delete laptop');
  await finish(page, 'Delete');
  await expect(page.getByText('There are no access keys.')).toBeVisible();
  await expect(page.getByRole('button', { name: 'New access key' })).toHaveCount(0);
  expect(await pulls(office, key, 'keys-near/app')).toBe(false);
});

test('a workload trust is added, explains a token, is corrected and deleted', async ({ page, nodes }) => {
  const [main, dialog] = [page.getByRole('main'), page.getByRole('dialog')];
  const office = await nodes.first();
  const ci = await startProvider(nodes, page, [office]);
  await makeProject(office, 'team');
  const permissions = [{ kind: 'project', namespace: 'team', access: [{ resource: 'repository', action: 'pull' }] }];
  await office.api('POST', '/robots', { name: 'ci', level: 'project', duration: -1, permissions });
  const token = await ci.mint({ aud: 'registry.example', sub: 'job', repository_id: '7', ref: 'main' });

  await open(page, office, '/identity?tab=workloads');
  await press(page, 'Add a workload trust');
  await fill(dialog, {
    Name: 'builds',
    Issuer: ci.issuer,
    Audience: 'registry.example',
    Claims: 'repository_id=8\nref=main\n',
    Robot: 'team+ci',
  });
  await dialog.getByText('More options').click();
  await fill(dialog, { 'Certificates to trust': ci.root });
  await finish(page, 'Save');
  await expect(row(page, 'team+ci')).toContainText('Ready');

  await fill(main, { Token: `${token}\n` });
  await press(page, 'Test the token');
  await expect(row(page, 'Denies')).toContainText('repository_id');
  await press(page, 'Edit builds');
  await fill(dialog, { Claims: 'repository_id=7\nref=main' });
  await finish(page, 'Save');
  await press(page, 'Test the token');
  await expect(main.getByText(/The token signs in as .*team\+ci/)).toBeVisible();
  expect(await violations(page)).toEqual([]);
  expect(await pulls(office, `job:${token}`, 'team/app')).toBe(true);

  await press(page, 'Delete builds');
  await finish(page, 'Delete');
  await expect(main.getByText('There are no workload trusts.')).toBeVisible();
  expect(await pulls(office, `job:${token}`, 'team/app')).toBe(false);
});
