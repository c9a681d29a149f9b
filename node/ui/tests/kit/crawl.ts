// Finds every view of the console by following its links, so that a new page enters the tests by itself.
import type { Page } from '@playwright/test';
import { readdirSync, readFileSync } from 'node:fs';
import { settled } from '.';

/** The paths in `src/pages/*\/routes.ts`. */
export const ROUTES = readdirSync('src/pages').flatMap((area) =>
  [...readFileSync(`src/pages/${area}/routes.ts`, 'utf8').matchAll(/\bpath: '([^']+)'/g)].map((match) => match[1]),
);

const patterns = ROUTES.map((route) => {
  const source = route.replace(/([:*])\w+/g, (_, kind) => (kind === ':' ? '[^@/]+' : '[^@]+'));
  return { route, pattern: new RegExp(`^/ui${source === '/' ? '/?' : source}$`) };
});

/**
 * Opens one example of each page and tab by its address, beginning with `starts`, and calls `visit` there.
 * Returns the routes that were shown.
 */
export async function crawl(
  page: Page,
  starts: string[],
  visit: (view: string) => Promise<void>,
): Promise<Set<string>> {
  const { origin } = new URL(page.url());
  const queue = starts.map((path) => `/ui${path}`);
  const [views, shown] = [new Set<string>(), new Set<string>()];
  for (const [position, href] of queue.entries()) {
    const url = new URL(href, origin);
    const route = patterns.find(({ pattern }) => pattern.test(decodeURIComponent(url.pathname)))?.route;
    if (!route) throw new Error(`a link to ${href} leads to no page`);
    const view = `${route} ${url.searchParams.get('tab') ?? ''}`;
    if (views.has(view) && position >= starts.length) continue;
    views.add(view);
    await page.goto(url.href);
    await settled(page);
    const links = await page.locator('a[href^="/ui/"]').evaluateAll((all) => all.map((a) => a.getAttribute('href')!));
    queue.push(...links);
    if (await page.locator(`[data-route="${route}"]`).count()) shown.add(route);
    await visit(href);
  }
  return shown;
}
