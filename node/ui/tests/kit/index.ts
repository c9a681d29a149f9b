// What every browser test gets: real nodes, and a page that fails the test on a script error or a policy violation.
import { test as base, expect, type Browser, type BrowserContext, type Page } from '@playwright/test';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { Nodes } from './mesh';
import { makeSample, type Sample } from './sample';
import { PASSWORD, type Site } from './site';

export { expect };

interface PerTest {
  /** For a test that stops, cuts or removes sites: nodes of its own. */
  nodes: Nodes;
  /** A page with cookies of its own, for a second site: cookies do not keep ports apart. */
  secondPage: Page;
}

interface PerWorker {
  /** Shared between tests. Add to it under names of your own, and change nothing that it came with. */
  sample: Sample;
}

export const test = base.extend<PerTest, PerWorker>({
  nodes: async ({}, use) => {
    const nodes = new Nodes();
    await use(nodes);
    await nodes.end();
  },
  sample: [
    async ({}, use) => {
      const nodes = new Nodes();
      try {
        await use(await makeSample(nodes));
      } finally {
        await nodes.end();
      }
    },
    { scope: 'worker', timeout: 180_000 },
  ],
  context: ({ context }, use) => watched(context, () => use(context)),
  secondPage: async ({ browser }, use) => {
    const context = await browser.newContext();
    await watched(context, async () => use(await context.newPage()));
    await context.close();
  },
});

/** Only the identity provider of the tests speaks HTTPS. Its pages are not the console's. */
const isOfProvider = (url: string) => url.startsWith('https://127.0.0.1:');

async function watched(context: BrowserContext, use: () => Promise<void>) {
  const complaints: string[] = [];
  context.on('weberror', (error) => complaints.push(error.error().stack ?? String(error.error())));
  context.on('console', (message) => {
    // The browser also logs each refusal of the API and each failed connection. Those are for the pages to show.
    const isRefusal = message.text().startsWith('Failed to load') && /\/(api|c)\//.test(message.location().url);
    const isOutage = message.text().includes('net::ERR_CONNECTION_REFUSED');
    // Svelte warns when a load goes on after its page was left. `resource` drops what such a load returns.
    const isLateLoad = message.text().includes('derived_inert');
    if (isOfProvider(message.location().url)) return;
    if (['error', 'warning'].includes(message.type()) && !isRefusal && !isOutage && !isLateLoad)
      complaints.push(message.text());
  });
  context.on('request', (request) => {
    if (isOfProvider(request.isNavigationRequest() ? request.url() : request.frame().url())) return;
    if (!/^(blob:)?http:\/\/127\.0\.0\.1:/.test(request.url())) complaints.push(`a request to ${request.url()}`);
  });
  // Svelte's warnings do not say where they come from.
  await context.addInitScript(() => {
    const { warn } = console;
    console.warn = (...words) => warn(...words, new Error().stack);
  });
  if (process.env.CONSOLE_FILES) await serveFrom(process.env.CONSOLE_FILES, context);
  await use();
  expect(complaints).toEqual([]);
}

/** Opens a page with cookies of its own. The test closes it. */
export async function separatePage(browser: Browser): Promise<Page> {
  const page = await browser.newPage();
  if (process.env.CONSOLE_FILES) await serveFrom(process.env.CONSOLE_FILES, page.context());
  return page;
}

/** Takes the console from a folder that `vite build` wrote, so that trying a change needs no new binary. */
async function serveFrom(folder: string, context: BrowserContext) {
  await context.route('**/ui/**', async (route) => {
    const asset = new URL(route.request().url()).pathname.match(/^\/ui\/(assets\/.*)/)?.[1];
    const file = join(folder, `${asset ?? 'index.html'}.gz`);
    const type = { js: 'text/javascript', css: 'text/css', svg: 'image/svg+xml' }[asset?.split('.').pop() ?? ''];
    // A redirect passes this handler by, so the binary's console asks for its own files then.
    if (!existsSync(file)) return route.continue();
    const body = gunzipSync(readFileSync(file));
    await route.fulfill(asset ? { contentType: type, body } : { response: await route.fetch(), body });
  });
}

/** Fills in the sign-in form that the page shows. */
export async function signIn(page: Page, user = 'admin') {
  await page.getByLabel('User name').fill(user);
  await page.getByLabel('Password', { exact: true }).fill(PASSWORD);
  await page.getByRole('main').getByRole('button', { name: 'Sign in' }).click();
  await expect(page.getByRole('button', { name: 'Sign out' })).toBeVisible();
}

/** Opens a page of a site's console, such as `/mesh`, as a user or (with null) as a visitor. */
export async function open(page: Page, site: Site, path: string, user: string | null = 'admin') {
  await page.context().clearCookies();
  if (user) {
    const answer = await page.request.post(`${site.url}/c/login`, { form: { principal: user, password: PASSWORD } });
    expect(answer.status()).toBe(200);
  }
  await page.goto(`${site.url}/ui${path}`);
  await settled(page);
}

/** Waits until the page has loaded all that it shows. */
export async function settled(page: Page) {
  await page.waitForFunction(() => document.querySelector('h1') && !document.querySelector('[aria-busy=true]'));
}

/** Follows an entry of the menu, and unfolds its group first if need be. */
export async function follow(page: Page, name: string) {
  const menu = page.getByRole('navigation', { name: 'Menu' });
  const folded = menu.locator('details:not([open])', { has: page.getByText(name, { exact: true }) });
  if (await folded.count()) await folded.locator('summary').click();
  await menu.getByRole('link', { name, exact: true }).click();
}
