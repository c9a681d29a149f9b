// Signing in, losing the session or the node, live updates, and the keyboard.
import type { Locator, Page } from '@playwright/test';
import { expect, follow, open, separatePage, settled, signIn, test } from './kit';
import { pushImage } from './kit/images';
import { PASSWORD } from './kit/site';

test('a newcomer gets from the bare address to a first push, in under 200 KB', async ({ page, nodes }) => {
  const site = await nodes.first();
  const sizes: Promise<number>[] = [];
  page.on('requestfinished', (request) => sizes.push(request.sizes().then((size) => size.responseBodySize)));
  await page.goto(process.env.CONSOLE_FILES ? `${site.url}/ui/` : site.url);
  await page.getByRole('link', { name: 'Sign in' }).click();

  await page.getByLabel('User name').fill('admin');
  await page.getByLabel('Password', { exact: true }).fill('not-the-password');
  await page.keyboard.press('Enter');
  await expect(page.getByRole('alert')).toHaveText('Wrong name or password');
  await signIn(page);

  await expect(page.getByText(`docker push ${site.host}/library/alpine`)).toBeVisible();
  await settled(page);
  // Files from a folder are not compressed.
  if (!process.env.CONSOLE_FILES) expect((await Promise.all(sizes)).reduce((a, b) => a + b)).toBeLessThan(200_000);

  await pushImage(site, 'library/alpine:latest');
  await expect(page.getByRole('link', { name: /^Images/ })).toContainText(/Images\s*1\s/);

  await page.getByRole('button', { name: 'Sign out' }).click();
  await expect(page.getByRole('heading', { name: 'Welcome' })).toBeVisible();
  await expect(page.getByRole('link', { name: 'Sites' })).toHaveCount(0);
});

test('a page outlasts its node and its session', async ({ page, nodes }) => {
  const site = await nodes.first();
  await pushImage(site, 'secret/plans:1');
  await open(page, site, '/images/secret/plans');
  await expect(page.locator('[data-live=streaming]')).toBeAttached();

  await site.stop();
  await expect(page.getByText(/This node does not answer. What you see is as of/)).toBeVisible();
  await expect(page.getByRole('link', { name: '1', exact: true })).toBeVisible();

  // A restart ends all sessions.
  await site.start();
  await expect(page.getByText('Your session has ended')).toBeVisible();
  await expect(page.getByRole('main')).not.toContainText('plans');
  await signIn(page);
  await expect(page).toHaveURL(`${site.url}/ui/images/secret/plans`);
  await pushImage(site, 'secret/plans:2');
  await expect(page.getByRole('link', { name: '2', exact: true })).toBeVisible();
  await expect(page.getByText('This node does not answer')).toHaveCount(0);

  // A page that was never loaded comes by itself when the node is back.
  if (process.env.CONSOLE_FILES) return;
  await site.stop();
  await expect(page.getByText(/This node does not answer/)).toBeVisible();
  await page.getByRole('link', { name: 'Projects' }).first().click();
  await expect(page.getByRole('heading', { name: 'This page could not be shown' })).toBeVisible();
  await site.start();
  await expect(page.getByRole('link', { name: 'library' })).toBeVisible();
});

test('a session ends without a person, also while its page polls', async ({ browser, nodes }) => {
  test.setTimeout(180_000);
  const site = await nodes.first();
  await site.api('PUT', '/configurations', { session_timeout: 1 });
  await pushImage(site, 'secret/plans:1');
  const [used, streaming, polling] = await Promise.all([0, 1, 2].map(() => separatePage(browser)));
  await polling.route('**/mesh/events*', (route) => route.abort());
  // The session in use is the oldest, so without its use it would end first.
  for (const page of [used, streaming, polling]) await open(page, site, '/images/secret/plans');

  await expect(async () => {
    await used.keyboard.press('Shift');
    for (const page of [streaming, polling])
      await expect(page.getByText('Your session has ended')).toBeVisible({ timeout: 1_000 });
  }).toPass({ timeout: 120_000 });
  await expect(streaming.getByRole('main')).not.toContainText('plans');
  await used.reload();
  await expect(used.getByRole('link', { name: '1', exact: true })).toBeVisible();
  await Promise.all([used, streaming, polling].map((page) => page.close()));
});

test('changes arrive by polling where a proxy blocks the stream', async ({ page, sample }) => {
  await page.route('**/mesh/events*', (route) => route.abort());
  await open(page, sample.office, '/projects');
  await expect(page.locator('[data-live=polling]')).toBeAttached();
  await sample.office.api('POST', '/projects', { project_name: 'a-polled-one' });
  await expect(page.getByRole('link', { name: 'a-polled-one' })).toBeVisible();
});

test('an address can neither lead away nor plant keys in a command', async ({ page, sample: { office } }) => {
  await open(page, office, `/sign-in?${new URLSearchParams({ next: '/ui/..////images/shop/till' })}`);
  await expect(page).toHaveURL(`${office.url}/ui/`);
  await open(
    page,
    office,
    `/why?${new URLSearchParams({ image: 'shop/till', account: "ben\x1b[201~\x15'; touch x\r" })}`,
  );
  expect(await page.getByText(/^portolan why denied/).textContent()).toContain(
    `--as 'ben\ufffd[201~\ufffd'\\''; touch x`,
  );
});

async function tabTo(page: Page, target: Locator) {
  await expect(target).toBeVisible();
  for (let presses = 0; presses < 80; presses++) {
    if (await target.evaluate((element) => element === document.activeElement)) return;
    await page.keyboard.press('Tab');
  }
  throw new Error(`the Tab key does not reach ${target}`);
}

test('the keyboard alone signs in, navigates, invites and changes the theme', async ({ page, sample }) => {
  const { keyboard } = page;
  await open(page, sample.office, '/jobs', null);
  await tabTo(page, page.getByLabel('User name'));
  await keyboard.type('admin');
  await keyboard.press('Tab');
  await keyboard.type(`${PASSWORD}\n`);
  await expect(page.getByRole('heading', { name: 'Jobs' })).toBeVisible();

  await tabTo(page, page.getByRole('link', { name: 'Sites', exact: true }));
  await keyboard.press('Enter');
  await expect(page.getByRole('main')).toBeFocused();
  const invite = page.getByRole('button', { name: 'Invite a site' });
  await tabTo(page, invite);
  await keyboard.press('Enter');
  await expect(page.getByLabel('Name of the site')).toBeFocused();
  await keyboard.press('Escape');
  await expect(invite).toBeFocused();
  // The browser returns the focus at once, but reports the closing only with its next frame.
  const dialog = page.locator('dialog');
  await expect(dialog).toHaveCount(0);
  await keyboard.press('Enter');
  await keyboard.type('by-keyboard\n');
  await expect(page.getByText(/^portolan join portolan-join/)).toBeVisible();
  await keyboard.press('Escape');
  await expect(dialog).toHaveCount(0);

  await keyboard.press('Control+k');
  await keyboard.type('tools/sc');
  await expect(page.getByRole('option', { name: 'shop/tools/scale', selected: true })).toBeVisible();
  await keyboard.press('Enter');
  await expect(page).toHaveURL(/\/images\/shop\/tools\/scale$/);
  await page.goBack();
  await expect(invite).toBeVisible();

  for (const [text, url] of [
    ['hq.test/shop/tools/scale:v1', /\/search\?q=hq/],
    ['CVE-2023-2650', /\/security\?q=CVE-2023-2650$/],
  ] as const) {
    await keyboard.press('Control+k');
    await keyboard.type(`${text}\n`);
    await expect(page).toHaveURL(url);
  }

  await keyboard.press('Control+k');
  await keyboard.type('high contr\n');
  await page.reload();
  await expect(page.locator('html')).toHaveAttribute('data-contrast', 'more');
});

test('on a phone the menu is behind a button', async ({ page, sample }) => {
  await page.setViewportSize({ width: 390, height: 800 });
  await open(page, sample.office, '/nowhere');
  await expect(page.getByRole('heading', { name: 'Page not found' })).toBeVisible();
  await page.getByRole('button', { name: 'Menu' }).click();
  await follow(page, 'Storage');
  await expect(page.getByRole('heading', { name: 'Usage by project' })).toBeVisible();
});

test('after `portolan init`, an open console names the new address, also in a hidden tab', async ({ page, nodes }) => {
  const office = await nodes.first();
  await open(page, office, '/');
  await expect(page.getByText('portolan init')).toBeVisible();
  await expect(page.locator('[data-live=streaming]')).toBeAttached();
  await page.evaluate(() => {
    Object.defineProperty(document, 'visibilityState', { value: 'hidden' });
    document.dispatchEvent(new Event('visibilitychange'));
  });
  await office.run(
    'init',
    'hq',
    '--address',
    '127.0.0.1',
    '--port',
    `${office.port}`,
    '--mesh-port',
    `${office.meshPort}`,
  );
  await expect(page.getByText(`This node has a new address: https://${office.host}.`)).toBeVisible();
  await expect(page.getByRole('link', { name: 'Open the new address' })).toHaveAttribute(
    'href',
    `https://${office.host}/ui/`,
  );
});

test('a phone shows the labels of sites with their names', async ({ page, sample: { office } }) => {
  await page.setViewportSize({ width: 390, height: 800 });
  await open(page, office, '/mesh');
  await expect(page.getByRole('row', { name: 'shop-hamburg' })).toContainText('region=north');
});
