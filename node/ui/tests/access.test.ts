// People and access: each journey in the browser, and its effect at the node.
import type { Locator, Page } from '@playwright/test';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, follow, open, settled, test } from './kit';
import { pushImage } from './kit/images';
import { addReplication, makeSample } from './kit/sample';
import { PASSWORD, type Site } from './kit/site';

const NEW_PASSWORD = 'Rhumb-line-1502';

const press = (within: Page | Locator, name: string) => within.getByRole('button', { name, exact: true }).click();
const field = (within: Page | Locator, label: string) => within.getByLabel(label, { exact: true });
const rowOf = (page: Page, text: string) => page.getByRole('row').filter({ hasText: text });
const choose = (within: Page | Locator, name: string, label: string) =>
  within.getByRole('combobox', { name, exact: true }).selectOption({ label });

/** Presses a button of the open dialog, and waits until that dialog has gone. */
async function finish(page: Page, name: string) {
  const button = page.getByRole('dialog').getByRole('button', { name, exact: true });
  await button.click();
  await expect(button).toBeHidden();
}

/** Saves the form of a page, and waits for the answer: until then the form ignores its button. */
async function save(page: Page) {
  await press(page, 'Save');
  await settled(page);
}

/** Reads a robot's secret from its dialog, and returns `name:secret`. */
async function takeSecret(page: Page, name: string) {
  const dialog = page.getByRole('dialog', { name: `The secret of ${name}` });
  const secret = await dialog.getByRole('code').first().innerText();
  await expect(dialog).toContainText(`docker login ${new URL(page.url()).host} --username '${name}' --password-stdin`);
  await expect(dialog).toContainText(`--docker-username='${name}' --docker-password=${secret}`);
  await finish(page, 'Done');
  return `${name}:${secret}`;
}

const signsIn = async (site: Site, login: string) => (await site.request('/v2/', {}, login)).ok;
const pulls = async (site: Site, login: string, repository: string) =>
  (await site.request(`/v2/${repository}/manifests/1`, {}, login)).ok;

/** Pushes the image `repository:1` under a further tag. */
async function pushes(site: Site, login: string, repository: string) {
  const image = await site.request(`/v2/${repository}/manifests/1`);
  expect(image.status).toBe(200);
  const put = {
    method: 'PUT',
    headers: { 'content-type': image.headers.get('content-type')! },
    body: await image.text(),
  };
  return (await site.request(`/v2/${repository}/manifests/pushed`, put, login)).status === 201;
}

/** A private project with the image `app:1`. */
async function makeProject(site: Site, name: string) {
  await site.api('POST', '/projects', { project_name: name });
  await pushImage(site, `${name}/app:1`);
}

async function makeUser(site: Site, username: string) {
  await site.api('POST', '/users', {
    username,
    realname: username,
    email: `${username}@example.org`,
    password: PASSWORD,
  });
  return `${username}:${PASSWORD}`;
}

test('a robot is made, refused, given the right to push, and ended', async ({ page, sample: { office } }) => {
  await makeProject(office, 'bakery');
  const name = 'robot$bakery+oven';
  await open(page, office, '/robots');
  await expect(rowOf(page, 'robot$shop+deploy')).toContainText('shop: Pull');

  await press(page, 'New robot');
  const dialog = page.getByRole('dialog');
  await field(dialog, 'Name').fill('oven');
  await choose(dialog, 'Belongs to', 'bakery');
  await dialog.getByText('All permissions').click();
  await field(dialog, 'tag list').check();
  await field(dialog, 'release create').check();
  await finish(page, 'Create');
  const login = await takeSecret(page, name);
  expect(await pulls(office, login, 'bakery/app')).toBe(true);
  expect(await pushes(office, login, 'bakery/app')).toBe(false);

  await follow(page, 'Check access');
  await field(page, 'Image').fill(`${office.host}/bakery/app:1`);
  await field(page, 'Account').fill(name);
  await choose(page, 'Action', 'Push');
  await press(page, 'Check');
  await page.reload();
  await expect(page.getByText(`${name} may not push bakery/app:1.`)).toBeVisible();
  await expect(page.getByText('Give the robot repository:push in project bakery')).toBeVisible();
  await page.getByRole('link', { name: 'Open the robot' }).click();

  await press(page, `Edit ${name}`);
  await choose(dialog, 'Rights', 'Pull and push');
  await choose(dialog, 'Expires', 'In 30 days');
  await finish(page, 'Save');
  await expect(rowOf(page, name)).toContainText(/Pull and push, and 2 more.*in 30 days/s);
  expect(await pushes(office, login, 'bakery/app')).toBe(true);
  const tags = await office.request('/api/v2.0/projects/bakery/repositories/app/artifacts/1/tags', {}, login);
  expect(tags.status, 'the permission beside the preset is kept').toBe(200);
  const [edited] = await office.api('GET', '/mesh/robots?q=project=bakery');
  expect(edited.permissions[0].access).toContainEqual(expect.objectContaining({ resource: 'release' }));

  await press(page, `New secret for ${name}`);
  await finish(page, 'Replace secret');
  const renewed = await takeSecret(page, name);
  expect([await signsIn(office, login), await signsIn(office, renewed)]).toEqual([false, true]);

  await press(page, `Edit ${name}`);
  await field(dialog, 'Disabled').check();
  await finish(page, 'Save');
  await expect(rowOf(page, name)).toContainText(/Disabled.*in 30 days/s);
  expect(await signsIn(office, renewed)).toBe(false);

  await press(page, `Delete ${name}`);
  await finish(page, 'Delete');
  await expect(rowOf(page, name)).toBeHidden();
});

test('a system robot has its own rights in each project, and keeps the others', async ({
  page,
  sample: { office },
}) => {
  await Promise.all([makeProject(office, 'east'), makeProject(office, 'west')]);
  await open(page, office, '/robots');
  await press(page, 'New robot');
  const dialog = page.getByRole('dialog');
  await field(dialog, 'Name').fill('courier');
  await choose(dialog, 'Belongs to', 'Several projects (a system robot)');
  await choose(dialog, 'Project', 'east');
  await dialog.getByText('Permissions over the system').click();
  await field(dialog, 'quota list').check();
  await field(dialog, 'fleet read').check();
  await finish(page, 'Create');
  const login = await takeSecret(page, 'robot$courier');
  expect(await pulls(office, login, 'west/app')).toBe(false);
  await choose(page, 'Show the robots of', 'System robots');
  await expect(rowOf(page, 'robot$shop+deploy')).toBeHidden();
  await choose(page, 'Show the robots of', 'All robots');
  await page.getByLabel('Search robots').fill('shop+dep');
  await expect(page.getByRole('main').getByRole('row')).toHaveText([/Name/, /shop\+deploy/]);
  await page.getByLabel('Search robots').fill('');

  await press(page, 'Edit robot$courier');
  await press(dialog, 'Add a project');
  await field(dialog, 'Project').last().selectOption('west');
  await choose(dialog.getByRole('group', { name: 'west' }), 'Rights', 'Pull, push and delete');
  await finish(page, 'Save');
  expect(await pulls(office, login, 'east/app')).toBe(true);
  expect([await pushes(office, login, 'east/app'), await pushes(office, login, 'west/app')]).toEqual([false, true]);
  expect((await office.request('/v2/west/app/manifests/pushed', { method: 'DELETE' }, login)).status).toBe(202);
  expect((await office.request('/api/v2.0/quotas', {}, login)).status).toBe(200);
  expect((await office.request('/api/v2.0/mesh/problems', {}, login)).status).toBe(200);
});

for (const where of ['office', 'shop'] as const) {
  test(`a user is made, changed, disabled and deleted at the ${where}`, async ({ page, sample }) => {
    const { office } = sample;
    const name = `cleo-${where}`;
    const stored = async () => (await office.api('GET', `/users?q=username=${name}`))[0];
    const dialog = page.getByRole('dialog');
    await open(page, sample[where], '/users');
    await press(page, 'New user');
    await field(dialog, 'User name').fill(name);
    await field(dialog, 'E-mail address').fill(`${name}@example.org`);
    await field(dialog, 'Full name').fill('Cleo');
    await field(dialog, 'Password').fill('weak');
    await press(dialog, 'Create');
    await expect(dialog.getByRole('alert')).toContainText('upper-case');
    await field(dialog, 'Password').fill(PASSWORD);
    await finish(page, 'Create');
    expect(await signsIn(office, `${name}:${PASSWORD}`)).toBe(true);

    await page.getByRole('link', { name }).click();
    await field(page, 'Full name').fill('Cleo Marsh');
    await press(page, 'Save');
    await expect.poll(stored).toMatchObject({ realname: 'Cleo Marsh', email: `${name}@example.org` });

    await press(page, 'Set password');
    await field(dialog, 'New password').fill(NEW_PASSWORD);
    await field(dialog, 'New password again').fill(NEW_PASSWORD);
    await finish(page, 'Set password');
    const login = `${name}:${NEW_PASSWORD}`;

    await press(page, 'Choose sites');
    await field(dialog, 'All sites with region=north').check();
    await finish(page, 'Save');
    expect((await stored()).login_at).toEqual(['region=north']);
    await expect.poll(() => signsIn(sample.shop, login)).toBe(true);

    await press(page, 'Make administrator');
    await finish(page, 'Make administrator');
    expect((await office.request('/api/v2.0/users', {}, login)).status).toBe(200);

    await press(page, 'Disable');
    await finish(page, 'Disable');
    expect(await signsIn(office, login)).toBe(false);
    await press(page, 'Undo');
    await expect.poll(stored).toMatchObject({ disabled: false });

    await press(page, 'Delete user');
    await dialog.getByRole('textbox').fill(name);
    await finish(page, 'Delete user');
    await expect(rowOf(page, 'Ana Ferreira')).toBeVisible();
    await expect(rowOf(page, name)).toBeHidden();
    expect(await stored()).toBeUndefined();
  });
}

test('a group gets a role of our own, in the console of a shop', async ({ page, sample: { office, shop } }) => {
  await makeProject(office, 'dairy');
  const login = await makeUser(office, 'dora');
  const dialog = page.getByRole('dialog');
  await open(page, shop, '/users?tab=groups');
  await press(page, 'New group');
  await field(dialog, 'Name').fill('milkers');
  await field(dialog, 'Add a user').fill('nobody-at-all');
  await press(dialog, 'Create');
  await expect(dialog.getByRole('alert')).toBeVisible();
  await press(dialog, 'Remove nobody-at-all');
  await field(dialog, 'Add a user').fill('dora');
  await page.keyboard.press('Enter');
  await finish(page, 'Create');
  await expect(rowOf(page, 'milkers')).toContainText('dora');

  await follow(page, 'Roles');
  await press(page, 'New role');
  await field(dialog, 'Name').fill('taster');
  await choose(dialog, 'Start from', 'Limited guest');
  await field(dialog, 'release create').check();
  await finish(page, 'Create');
  await page.getByRole('link', { name: 'permissions of taster' }).click();
  await expect(dialog).toContainText('list, pull, read');

  await page.goto(`${shop.url}/ui/projects/dairy?tab=members`);
  await press(page, 'Add member');
  await choose(dialog, 'Kind', 'Group');
  await field(dialog, 'Group name').fill('milkers');
  await choose(dialog, 'Role', 'taster');
  await finish(page, 'Add member');
  expect([await pulls(office, login, 'dairy/app'), await pushes(office, login, 'dairy/app')]).toEqual([true, false]);

  await follow(page, 'Roles');
  await press(page, 'Edit taster');
  await field(dialog, 'repository push').check();
  await finish(page, 'Save');
  expect(await pushes(office, login, 'dairy/app')).toBe(true);
  const [taster] = await office.api('GET', '/mesh/roles?q=name=taster');
  expect(taster.permissions).toContainEqual({ resource: 'release', action: 'create' });
  await press(page, 'Delete taster');
  await press(dialog, 'Delete');
  await expect(dialog.getByRole('alert')).toContainText('member has this role');

  await page.goto(`${shop.url}/ui/users?tab=groups`);
  await press(page, 'Delete milkers');
  await finish(page, 'Delete');
  expect(await pulls(office, login, 'dairy/app')).toBe(false);
  await follow(page, 'Roles');
  await press(page, 'Delete taster');
  await finish(page, 'Delete');
  expect(await office.api('GET', '/mesh/roles?q=name=taster')).toEqual([]);
});

test('a fleet viewer is offered only pages that work, and no action', async ({ page, nodes }) => {
  const sample = await makeSample(nodes);
  const { office } = sample;
  await addReplication(sample);
  const login = await makeUser(office, 'vera');
  const seesSites = async () => (await office.request('/api/v2.0/mesh/site-list', {}, login)).ok;
  await open(page, office, '/users?q=vera');
  await page.getByRole('link', { name: 'vera' }).click();
  await press(page, 'Make fleet viewer');
  await finish(page, 'Make fleet viewer');
  expect(await seesSites()).toBe(true);
  await press(page, 'Remove the role');
  await expect.poll(seesSites).toBe(false);

  await open(page, office, '/users?tab=groups');
  await press(page, 'New group');
  await field(page, 'Name').fill('help desk');
  await field(page, 'Add a user').fill('vera');
  await field(page, 'Fleet viewer').check();
  await finish(page, 'Create');

  await open(page, office, '/', 'vera');
  const main = page.getByRole('main');
  const actions = /^(Invite|Edit|Rename|Remove|Revoke|Suspend|Delete|Fetch|New|Add|Acknowledge|Mark|Reopen)\b/;
  const site = (tab: string) => `/mesh/sites/shop-hamburg?tab=${tab}`;
  const paths = ['/', '/mesh', '/mesh?tab=links', '/replication', '/security'];
  for (const path of [...paths, ...['overview', 'use', 'missing', 'activity'].map(site)]) {
    await page.goto(`${office.url}/ui${path}`);
    await settled(page);
    await expect(main.locator('[data-route]'), path).toBeVisible();
    await expect(main.locator('[data-failed], [type=checkbox]'), path).toHaveCount(0);
    await expect(main.getByRole('button', { name: actions, includeHidden: true }), path).toHaveCount(0);
    await expect(
      main.locator(
        'a[href^="/ui/"]:not([href^="/ui/mesh"], [href*="/replication?"], [href$="/replication"], [href*="/security?"], [href$="/security"])',
      ),
      path,
    ).toHaveCount(0);
  }
  await follow(page, 'Replication');
  await main
    .getByRole('button', { name: /^\d+ of \d+ sites?$/ })
    .first()
    .click();
  await expect(page.getByRole('dialog').getByLabel('Also list the sites that store it')).toBeVisible();
});

test('a project administrator manages members, grants and robots', async ({ page, sample: { office, shop } }) => {
  await makeProject(office, 'garden');
  await pushImage(office, 'garden/web/front:1');
  await office.api('POST', '/projects/garden/members', { role_id: 1, member_user: { username: 'ana' } });
  const login = await makeUser(office, 'emil');
  const dialog = page.getByRole('dialog');
  await open(page, office, '/projects/garden?tab=members', 'ana');

  await press(page, 'Add member');
  await field(dialog, 'User name').fill('emi');
  await expect(dialog.locator('datalist option')).toHaveAttribute('value', 'emil');
  await field(dialog, 'User name').fill('emil');
  await choose(dialog, 'Role', 'Guest');
  await finish(page, 'Add member');
  await press(page, 'Grant rights');
  await field(dialog, 'User name').fill('emil');
  await field(dialog, 'Repositories').fill('web/**');
  await finish(page, 'Grant rights');
  expect(await pushes(office, login, 'garden/web/front')).toBe(true);
  expect(await pushes(office, login, 'garden/app')).toBe(false);
  await press(page, 'Remove the rights of emil on web/**');
  await finish(page, 'Remove');
  expect(await pushes(office, login, 'garden/web/front')).toBe(false);

  await press(page, 'Change role of emil');
  await choose(dialog, 'Role', 'Project administrator');
  await finish(page, 'Save');
  // Undo gives back the role that the row showed.
  await expect(rowOf(page, 'emil')).toHaveText([/Project administrator/]);
  const access = [{ resource: 'repository', action: 'pull' }];
  const robot = {
    name: 'hose',
    level: 'project',
    duration: -1,
    permissions: [{ kind: 'project', namespace: 'garden', access }],
  };
  const post = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(robot) };
  expect((await office.request('/api/v2.0/robots', post, login)).status).toBe(201);
  await press(page, 'Remove emil');
  await finish(page, 'Remove');
  await expect(page.getByText('Robots made by emil still work: robot$garden+hose.')).toBeVisible();
  expect(await pulls(office, login, 'garden/app')).toBe(false);
  await press(page.getByRole('status').locator('div', { hasText: 'Removed emil.' }), 'Undo');
  await expect(rowOf(page, 'emil')).toContainText('Project administrator');

  await page.goto(`${office.url}/ui/projects/garden?tab=audit&operation=delete&account=ana`);
  await expect(rowOf(page, 'emil').first()).toContainText(/ana\s*Delete\s*member/);

  await shop.learns('/v2/garden/app/manifests/1');
  await open(page, shop, '/projects/garden?tab=robots', 'ana');
  await press(page, 'New robot');
  await field(dialog, 'Name').fill('rake');
  await choose(dialog, 'Rights', 'Pull and push');
  await finish(page, 'Create');
  expect(await pushes(office, await takeSecret(page, 'robot$garden+rake'), 'garden/app')).toBe(true);
  await expect(rowOf(page, 'robot$garden+rake')).toContainText('Pull and push');
});

test('somebody without a role sees only their own account and rights', async ({ page, sample: { office } }) => {
  await open(page, office, '/why?image=shop/till', 'ben');
  await expect(page.getByText('ben may not pull shop/till.')).toBeVisible();
  await expect(page.getByText('there is no project shop, or this account may not see it')).toBeVisible();
  await expect(page.locator('ul[aria-label=Access] a')).toHaveText(['Check access']);
  await field(page, 'Account').fill('ana');
  // What is typed outlasts a refresh of the session.
  const refreshed = page.waitForResponse('**/mesh/session');
  await page.evaluate(() => document.dispatchEvent(new Event('visibilitychange')));
  await (await refreshed).finished();
  await press(page, 'Check');
  await expect(page.getByText('Only administrators of the project may check other accounts.')).toBeVisible();
  for (const path of ['/users', '/users/1', '/robots', '/roles', '/quotas', '/audit', '/settings']) {
    await page.goto(`${office.url}/ui${path}`);
    await expect(page.getByRole('heading', { level: 1 }), path).toHaveText('For administrators');
  }
  await page.goto(`${office.url}/ui/projects/shop?tab=members`);
  await settled(page);
  await expect(page.getByRole('table')).toBeHidden();
});

test('users change their own password, and stay signed in', async ({ page, sample: { office } }) => {
  const before = await makeUser(office, 'finn');
  await open(page, office, '/account', 'finn');
  await expect(page.getByText(`docker login ${office.host} --username finn`)).toBeVisible();
  const dialog = page.getByRole('dialog');
  await press(page, 'Change password');
  await field(dialog, 'Current password').fill(PASSWORD);
  await field(dialog, 'New password').fill(NEW_PASSWORD);
  await field(dialog, 'New password again').fill('Something-else-1');
  await press(dialog, 'Change password');
  await expect(dialog.getByRole('alert')).toHaveText('The two new passwords differ.');
  await field(dialog, 'New password again').fill(NEW_PASSWORD);
  await finish(page, 'Change password');
  await expect(page.getByText('The password is changed.')).toBeVisible();
  await field(page, 'Full name').fill('Finn Berg');
  await press(page, 'Save');
  await expect.poll(() => office.api('GET', '/users?q=username=finn')).toMatchObject([{ realname: 'Finn Berg' }]);
  expect([await signsIn(office, `finn:${NEW_PASSWORD}`), await signsIn(office, before)]).toEqual([true, false]);
});

test('the audit log says who deleted an image, also after its project has gone', async ({
  page,
  sample: { office },
}) => {
  await makeProject(office, 'attic');
  const { headers } = await office.request('/v2/attic/app/manifests/1');
  await office.request(`/v2/attic/app/manifests/${headers.get('docker-content-digest')}`, { method: 'DELETE' });
  await open(page, office, '/audit?operation=delete&q=attic/app:1&account=admin');
  const entry = rowOf(page, 'attic/app:sha256').first();
  await expect(entry).toContainText(/admin\s*Delete\s*artifact.*…\s*1/s);
  await field(page, 'Account').fill('dmin');
  await expect(page.getByText('Nothing matches.')).toBeVisible();

  await office.request('/api/v2.0/projects/attic/repositories/app', { method: 'DELETE' });
  await office.request('/api/v2.0/projects/attic', { method: 'DELETE' });
  await open(page, office, '/audit');
  await choose(page, 'Project', 'attic (deleted)');
  await expect(entry).toBeVisible();
});

test('the audit log is filtered, live, and read from another site', async ({ page, sample: { office, shop } }) => {
  await makeProject(office, 'ledger');
  await open(page, office, '/audit');
  await choose(page, 'Project', 'ledger');
  await choose(page, 'Operation', 'Delete');
  await expect(page.getByText('Nothing matches.')).toBeVisible();
  await office.request('/v2/ledger/app/manifests/1', { method: 'DELETE' });
  const entry = rowOf(page, 'ledger/app').first();
  await expect(entry).toContainText(/admin\s*Delete.*Done/s);

  await choose(page, 'Outcome', 'Denied');
  await expect(entry).toBeHidden();
  await choose(page, 'Outcome', 'Done');
  await field(page, 'From').fill('2020-01-01T00:00');
  await expect(entry).toBeVisible();
  await field(page, 'To').fill('2020-01-02T00:00');
  await expect(entry).toBeHidden();
  await page.reload();
  await expect(field(page, 'To')).toHaveValue('2020-01-02T00:00');

  await press(page, 'Clear filters');
  await pushImage(shop, 'library/only-in-hamburg:1');
  await page.getByRole('searchbox', { name: 'Search by resource' }).fill('only-in-hamburg');
  await expect(page).toHaveURL(/only-in-hamburg/);
  await expect(rowOf(page, 'library/only-in-hamburg').first()).toContainText(shop.name);
  await choose(page, 'Site', office.name);
  await expect(page.getByText('Nothing matches.')).toBeVisible();
  await choose(page, 'Site', shop.name);
  await expect(rowOf(page, 'library/only-in-hamburg').first()).toContainText('admin');
  await press(page, 'Verify the log');
  await expect(page.getByRole('alert')).toContainText('The log is intact');
});

test('quotas and settings take effect, and a changed log is noticed', async ({ page, nodes }) => {
  const site = await nodes.first();
  await makeProject(site, 'attic');
  const login = await makeUser(site, 'gus');
  const dialog = page.getByRole('dialog');
  const pushLarge = () => pushImage(site, 'attic/app:large', { steps: [['COPY large /', 1_500_000]] });
  await open(page, site, '/quotas');
  await press(page, 'Set limit of attic');
  await field(dialog, 'Limit').fill('1');
  await choose(dialog, 'Unit', 'MiB');
  await finish(page, 'Save');
  await expect(rowOf(page, 'attic')).toContainText('1 MiB');
  await expect(pushLarge()).rejects.toThrow(/quota/i);

  await follow(page, 'Settings');
  await field(page, 'Enforce quotas').uncheck();
  await choose(page, 'Who may create projects', 'Only administrators');
  await page.getByText('Events that are logged').click();
  await field(page, 'artifact pull').uncheck();
  // What somebody else sets meanwhile shows in the form, and is not overwritten.
  await site.api('PUT', '/configurations', { session_timeout: 90 });
  await expect(field(page, 'Session timeout in minutes')).toHaveValue('90');
  await save(page);
  await expect
    .poll(() => site.api('GET', '/configurations'))
    .toMatchObject({ session_timeout: { value: 90 }, disabled_audit_log_event_types: { value: 'pull_artifact' } });
  await pushLarge();
  const post = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{"project_name": "own"}' };
  expect((await site.request('/api/v2.0/projects', post, login)).status).toBe(403);

  for (const isReadOnly of [true, false]) {
    await field(page, 'Read-only').setChecked(isReadOnly);
    await save(page);
    await expect(page.getByText('The registry is read-only.')).toBeVisible({ visible: isReadOnly });
    expect(await pushes(site, `admin:${PASSWORD}`, 'attic/app')).toBe(!isReadOnly);
  }

  await follow(page, 'Quotas');
  await expect(page.getByText('Quotas are disabled')).toBeVisible();
  await expect(rowOf(page, 'attic')).toContainText('Full');

  await follow(page, 'Audit log');
  await expect(rowOf(page, 'gus').first()).toBeVisible();
  const folder = join(site.folder, 'data/audit');
  const file = join(
    folder,
    readdirSync(folder).find((name) => name.endsWith('.jsonl'))!,
  );
  writeFileSync(file, readFileSync(file, 'utf8').replace('attic', 'cellr'), { flag: 'r+' });
  await press(page, 'Verify the log');
  await expect(page.getByRole('alert')).toContainText('The log was changed or damaged');
});
