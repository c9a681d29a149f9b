// Times every view at the sites of `cargo bench-node --only scale-mesh`, which runs this file and judges the figures.
import { test, type Page } from '@playwright/test';
import { writeFileSync } from 'node:fs';
import { settled } from './kit';
import { crawl, ROUTES } from './kit/crawl';

/** The largest projects and repository, the site with the same name at each size, and pages that no link reaches. */
const STARTS = [
  '/',
  '/projects/wide',
  '/images/deep/app',
  '/images/deep/app@v1',
  '/search?q=app',
  '/projects/deep/dry-run',
  '/security/dry-run',
  '/projects/deep?tab=replication',
  ...['', '?tab=activity', '?tab=use', '?tab=missing'].map((query) => `/mesh/sites/shop${query}`),
  '/jobs/scan-all-1',
];

/** A view is not loaded again once it has taken this many milliseconds. */
const ENOUGH = 10_000;

/** Returns the milliseconds until a view shows all its data, and its first error. */
async function load(page: Page, address: string): Promise<[number, string | null]> {
  await page.goto(address);
  await settled(page);
  const timing = await page.evaluate((): [number, string | null] => [
    performance.now(),
    document.querySelector('[data-failed]')?.textContent?.trim() ?? null,
  ]);
  // An open page would go on loading changes.
  await page.goto('about:blank');
  return timing;
}

test('every view at every size', async ({ browser }) => {
  test.setTimeout(0);
  const order: { urls: string[]; password: string; rounds: number; file: string } = JSON.parse(process.env.SCALE!);
  const pages: Page[] = [];
  for (const url of order.urls) {
    const page = await browser.newPage({ baseURL: url });
    page.setDefaultTimeout(300_000);
    await page.request.post('/c/login', { form: { principal: 'admin', password: order.password } });
    pages.push(page);
  }
  const views: unknown[] = [];
  await pages[0].goto('/ui/');
  const shown = await crawl(pages[0], STARTS, async (address) => {
    const [rounds, start] = [[] as unknown[], performance.now()];
    while (rounds.length < order.rounds && performance.now() < start + ENOUGH) {
      const round = [];
      for (const page of pages) round.push(await load(page, address));
      rounds.push(round);
    }
    views.push([address, rounds]);
  });
  writeFileSync(order.file, JSON.stringify([views, ROUTES.filter((route) => !shown.has(route))]));
});
