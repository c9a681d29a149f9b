// Retention and immutable tags, as a project's administrator meets them.
import { expect, open, test } from './kit';
import { pushImage } from './kit/images';
import { PASSWORD } from './kit/site';

test('rules are written, tried and run, and a release is made immutable', async ({ page, sample: { office } }) => {
  const [main, dialog] = [page.getByRole('main'), page.getByRole('dialog')];
  const save = () => dialog.getByRole('button', { name: 'Save' }).click();
  await office.api('POST', '/projects', { project_name: 'builds' });
  for (const tag of ['v1', 'build-1', 'build-2'])
    await pushImage(office, `builds/app:${tag}`, { annotations: { tag } });

  await open(page, office, '/projects/builds');
  await main.getByRole('link', { name: 'Retention' }).click();
  await main.getByRole('button', { name: 'New retention rule' }).click();
  await dialog.getByLabel('Name').fill('last');
  await dialog.getByLabel('Images in each repository').fill('1');
  await dialog.getByLabel('Tags', { exact: true }).fill('build-{');
  await save();
  await expect(dialog.getByRole('alert')).toContainText('not closed');
  await dialog.getByLabel('Tags', { exact: true }).fill('build-*');
  await save();
  await expect(main.getByRole('row', { name: 'the newest 1' })).toBeVisible();

  await main.getByRole('button', { name: 'New immutability rule' }).click();
  await dialog.getByLabel('Name').fill('releases');
  await dialog.getByLabel('Tags', { exact: true }).fill('v*');
  await save();
  await expect(main.getByRole('row', { name: 'releases' })).toBeVisible();

  await main.getByRole('button', { name: 'Start dry run' }).click();
  await expect(main.getByText('A run would delete 1 of 3 images, with 1 tag.')).toBeVisible();
  await expect(main.getByRole('row', { name: 'app:build-1' })).toContainText('No rule keeps it');
  await expect(main.getByRole('row', { name: 'app:v1' })).toContainText('Immutable by the rule releases');

  await main.getByRole('button', { name: 'Edit last' }).click();
  await dialog.getByLabel('Except tags').fill('build-0');
  await save();
  await expect(main.getByText('A run would delete'), 'a dry run of earlier rules').toHaveCount(0);

  await main.getByRole('button', { name: 'Schedule' }).click();
  await dialog.getByLabel('Schedule').fill('weekly');
  await save();
  await expect(main.getByText('Schedule: weekly.')).toBeVisible();

  await main.getByRole('button', { name: 'Run now' }).click();
  await dialog.getByRole('button', { name: 'Run now' }).click();
  await expect(main.getByRole('row', { name: 'Succeeded' })).toContainText('1 of 3 images');
  await main.getByRole('button', { name: /^Log of run/ }).click();
  await expect(dialog.getByText('deleted build-1')).toBeVisible();

  await open(page, office, '/images/builds/app@v1');
  await expect(main.getByRole('row', { name: 'v1' })).toContainText('Immutable');
});

test('a project shows its members the default rules, until it has a rule of its own', async ({ page, nodes }) => {
  const [main, dialog] = [page.getByRole('main'), page.getByRole('dialog')];
  const office = await nodes.first();
  await office.api('POST', '/users', { username: 'ana', email: 'a@example.org', realname: 'Ana', password: PASSWORD });
  await office.api('POST', '/projects/library/members', { role_id: 1, member_user: { username: 'ana' } });
  for (const tag of ['1', '2']) await pushImage(office, `library/app:${tag}`, { annotations: { tag } });

  await open(page, office, '/settings');
  await main.getByRole('button', { name: 'New default rule' }).click();
  await dialog.getByLabel('Name').fill('last');
  await dialog.getByLabel('Images in each repository').fill('1');
  await dialog.getByRole('button', { name: 'Save' }).click();
  await expect(main.getByRole('row', { name: 'the newest 1' })).toBeVisible();
  await main.getByLabel('Schedule of the default retention rules').fill('weekly');
  await main.getByRole('button', { name: 'Save' }).click();
  await expect(page.getByText('Saved.', { exact: true })).toBeVisible();

  await open(page, office, '/projects/library?tab=retention', 'ana');
  const defaults = main.getByRole('table', { name: 'Default rules that apply' });
  await expect(defaults).toContainText(/last.*the newest 1/s);
  await expect(main).toContainText(/Schedule\s*weekly\s*Next run\s*in \d/);
  await main.getByRole('button', { name: 'Run now' }).click();
  await expect(dialog).toContainText('This deletes 1 of 2 images');
  await dialog.getByRole('button', { name: 'Run now' }).click();
  await expect(main.getByRole('row', { name: 'Succeeded' })).toContainText('1 of 2 images');

  await office.api('POST', '/projects/library/retention-rules', { name: 'own', newest: 5 });
  await expect(defaults).toHaveCount(0);
});

test('the pulls of a robot and of a user are ignored on request', async ({ page, sample: { office } }) => {
  const [main, dialog] = [page.getByRole('main'), page.getByRole('dialog')];
  await office.api('POST', '/projects', { project_name: 'watched' });
  await open(page, office, '/projects/watched?tab=robots');
  await main.getByRole('button', { name: 'New robot' }).first().click();
  await dialog.getByLabel('Name').fill('updater');
  await dialog.getByLabel('Ignore pulls').check();
  await dialog.getByRole('button', { name: 'Create' }).click();
  await expect(main.getByText('Pulls do not count as use')).toBeAttached();

  await open(page, office, '/users/1');
  await main.getByRole('button', { name: 'Ignore pulls' }).click();
  await dialog.getByRole('button', { name: 'Ignore pulls' }).click();
  await main.getByRole('button', { name: 'Count pulls' }).click();
  await expect(main.getByRole('button', { name: 'Ignore pulls' })).toBeVisible();
});
