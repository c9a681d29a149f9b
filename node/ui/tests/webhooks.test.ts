// Webhooks, with a receiver of the test's own.
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, open, test } from './kit';
import { violations } from './kit/axe';
import { pushImage } from './kit/images';

test('a webhook is created, fails, recovers, shows its log and is deleted', async ({ page, sample: { office } }) => {
  const [main, dialog] = [page.getByRole('main'), page.getByRole('dialog')];
  let status = 503;
  const headers: (string | undefined)[] = [];
  const receiver = createServer((request, response) => {
    headers.push(request.headers.authorization);
    response.writeHead(status, { connection: 'close' }).end();
  });
  await new Promise<void>((listens) => receiver.unref().listen(0, '127.0.0.1', listens));
  await office.api('POST', '/projects', { project_name: 'hooks' });

  await open(page, office, '/projects/hooks?tab=webhooks');
  await main.getByRole('button', { name: 'New webhook' }).click();
  await dialog.getByLabel('Name', { exact: true }).fill('deploy');
  await dialog
    .getByLabel('URL', { exact: true })
    .fill(`http://127.0.0.1:${(receiver.address() as AddressInfo).port}/in`);
  await dialog.getByLabel('Authorization header').fill('Bearer 4711');
  await dialog.getByRole('button', { name: 'Create' }).click();
  await main.getByRole('button', { name: 'Send a test event to deploy' }).click();
  await expect(main.getByText(/did not get the test event.*no public address/)).toBeVisible();

  await office.api('PUT', '/configurations', { webhook_allowed_networks: '127.0.0.1' });
  await pushImage(office, 'hooks/app:1');
  await expect(main.getByRole('row', { name: /deploy.*Failing.*1 event waits.*answered 503/ })).toBeVisible();
  await main.getByRole('button', { name: 'Deliveries of deploy' }).click();
  await expect(main.getByRole('row', { name: /hooks\/app:1.*Retrying/ })).toBeVisible();
  expect(await violations(page)).toEqual([]);

  // An edit keeps the secret, and ends the pause.
  status = 200;
  await main.getByRole('button', { name: 'Edit the webhook deploy' }).click();
  await dialog.getByLabel('Image deleted').check();
  await dialog.getByRole('button', { name: 'Save' }).click();
  await expect(main.getByRole('row', { name: /hooks\/app:1.*Delivered/ })).toBeVisible();
  expect(new Set(headers)).toEqual(new Set(['Bearer 4711']));
  await main.getByRole('button', { name: 'Details of delivery 1' }).click();
  await expect(dialog).toContainText('attempt 1: the receiver answered 503');
  await expect(dialog).toContainText('"repo_full_name": "hooks/app"');
  await page.keyboard.press('Escape');

  await main.getByRole('button', { name: 'Delete the webhook deploy' }).click();
  await dialog.getByRole('button', { name: 'Delete' }).click();
  await expect(main.getByText('This project has no webhooks yet.')).toBeVisible();
  receiver.close();
});

test('the settings tell whether webhooks work, also before the first one exists', async ({ page, nodes }) => {
  const site = await nodes.first();
  const sends = page.getByLabel('Send the events of webhooks');
  await open(page, site, '/settings');
  await expect(sends).toBeChecked();
  await sends.uncheck();
  await page.getByRole('button', { name: 'Save' }).click();
  await expect.poll(async () => (await site.api('GET', '/systeminfo')).notification_enable).toBe(false);
  await open(page, site, '/settings');
  await expect(sends).not.toBeChecked();
});

test('an administrator subscribes to problems, and is warned of a forbidden address', async ({ page, nodes }) => {
  await open(page, await nodes.first(), '/projects/library?tab=webhooks');
  await page.getByRole('button', { name: 'New webhook' }).click();
  await page.getByLabel('Name', { exact: true }).fill('pager');
  await page.getByLabel('URL').fill(nodes.machine('pager').url);
  await page.getByLabel('Mesh problem opened').check();
  await page.getByRole('button', { name: 'Create' }).click();
  await expect(page.getByRole('row', { name: /pager/ })).toContainText('Mesh problem opened');
  await expect(page.getByRole('status').filter({ hasText: 'No event will be delivered' })).toBeVisible();
});
