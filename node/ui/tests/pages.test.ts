// What holds for every page. The pages are found by their links, and a route that no link reaches fails the test.
import type { Page } from '@playwright/test';
import { createServer } from 'node:http';
import { expect, open, settled, test } from './kit';
import { violations } from './kit/axe';
import { crawl, ROUTES } from './kit/crawl';
import type { Nodes } from './kit/mesh';
import { addIdentity, addLongNames, addReplication, addSecurity, LONG_TAG, LONG_USER, makeSample } from './kit/sample';

const MARKUP = `<img src=x id=planted><b onclick=alert(1)>"'</td><script id=planted>alert(1)</script>{{7*7}}`;

/** Pages whose content differs with the kind of thing they show. */
const STARTS = [
  '/',
  '/projects/shop',
  '/images/shop/till',
  '/images/shop/till@1.5',
  '/images/shop/tools/scale@2.0',
  '/projects/hub',
  '/search?q=till',
  ...['findings', 'gates', 'signers'].map((tab) => `/projects/release?tab=${tab}`),
  '/projects/release/dry-run',
  '/images/release/kiosk?tab=artifacts',
  ...['', '?tab=signatures', '?tab=findings'].map((query) => `/images/release/kiosk@1.0${query}`),
  '/images/shop/till@1.5?tab=findings',
];

/** Pages that are about one long name. */
const LONG_STARTS = [`/images/shop/till@${LONG_TAG}`, `/images/shop/till@${LONG_TAG}?tab=history`];

/** The buttons that lie beyond the window, or beyond a part of the page that scrolls sideways. */
function buttonsOutOfView(page: Page) {
  return page.locator('button, .button').evaluateAll((buttons) => {
    const isCutOff = (button: Element) => {
      const { right, width } = button.getBoundingClientRect();
      let edge = document.documentElement.clientWidth;
      for (let frame = button.parentElement; frame; frame = frame.parentElement) {
        if (getComputedStyle(frame).overflowX !== 'visible') edge = Math.min(edge, frame.getBoundingClientRect().right);
      }
      return width > 0 && right > edge + 1;
    };
    return buttons.filter(isCutOff).map((button) => button.ariaLabel ?? button.textContent);
  });
}

/** Opens every page, and runs axe where `needsAxe` says so. */
async function checkPages(page: Page, nodes: Nodes, needsAxe: (view: string) => boolean) {
  test.slow();
  const sample = await makeSample(nodes, MARKUP);
  await addReplication(sample, MARKUP);
  await addSecurity(sample, MARKUP);
  await addIdentity(sample, MARKUP);
  await addLongNames(sample);
  const { office } = sample;

  // An upstream and a job that put markup into their errors.
  const upstream = createServer((_, answer) =>
    answer.writeHead(500).end(JSON.stringify({ errors: [{ message: MARKUP }] })),
  );
  const { port } = nodes.machine('broken');
  await new Promise<void>((listens) => upstream.listen(port, '127.0.0.1', listens));
  await office.api('POST', '/registries', { name: 'broken', type: 'docker-registry', url: `http://127.0.0.1:${port}` });
  await office.api('POST', '/projects', { project_name: 'mirror', registries: ['broken'] });
  await office.request('/v2/mirror/library/nginx/manifests/1');
  upstream.close();
  const job = await office.api('POST', '/mesh/jobs', {
    kind: 'import',
    external: true,
    parameters: { source: 'http://127.0.0.1:1' },
  });
  await office.api('POST', `/mesh/jobs/${job.id}/report`, { log: [MARKUP], outcome: { failed: MARKUP } });
  await office.request('/api/v2.0/users/current', {}, `${MARKUP}:wrong`);

  const withMarkup: string[] = [];
  const withLongName: string[] = [];
  await page.setViewportSize({ width: 1280, height: 860 });
  await open(page, office, '/');
  const shown = await crawl(page, [...STARTS, ...LONG_STARTS], async (view) => {
    expect.soft(await page.locator('[data-failed]').allTextContents(), view).toEqual([]);
    expect.soft(await page.locator('#planted').count(), view).toBe(0);
    const text = await page.locator('main').innerText();
    if (text.includes(MARKUP)) withMarkup.push(view);
    if (text.includes(LONG_TAG) || text.includes(LONG_USER)) withLongName.push(view);
    // A table that is too wide adapts in the next frame.
    await expect
      .configure({ soft: true, timeout: 5_000 })
      .poll(() => buttonsOutOfView(page), view)
      .toEqual([]);
    if (needsAxe(view)) expect.soft(await violations(page), view).toEqual([]);
    await page.setViewportSize({ width: 360, height: 800 });
    expect.soft(await page.evaluate(() => document.documentElement.scrollWidth), view).toBeLessThanOrEqual(360);
    await page.setViewportSize({ width: 1280, height: 860 });
  });
  // That page only leads on.
  expect(ROUTES.filter((route) => !shown.has(route))).toEqual(['/sign-in']);
  expect(withMarkup.length, withMarkup.join('\n')).toBeGreaterThanOrEqual(12);
  expect(withLongName.length, withLongName.join('\n')).toBeGreaterThanOrEqual(8);
}

test('every page opens, fits a phone and shows markup as text, and a sample is accessible', ({ page, nodes }) =>
  checkPages(page, nodes, (view) => STARTS.includes(view.slice('/ui'.length))));

test('every page opens, fits a phone and shows markup as text, and all are accessible', ({ page, nodes }) =>
  checkPages(page, nodes, () => true));

test('dialogs and the sign-in form are accessible', async ({ page, sample }) => {
  for (const [path, button] of [
    ['/', 'Search or go to'],
    ['/mesh', 'Invite a site'],
    ['/mesh/sites/shop-hamburg', 'Revoke'],
    ['/upstreams', 'Add an upstream'],
    ['/replication?tab=policies', 'New policy'],
    ['/replication?tab=outside', 'New rule'],
    ['/security?tab=signers', 'Add a signer'],
    ['/security?tab=scanners', 'Add a scanner'],
    ['/projects/shop?tab=gates', 'New exception'],
    ['/projects/shop?tab=retention', 'New retention rule'],
    ['/projects/shop?tab=webhooks', 'New webhook'],
    ['/security?tab=gates', 'Edit the allowlist'],
    ['/identity', 'Add a directory'],
    ['/identity', 'Add a provider'],
    ['/identity?tab=workloads', 'Add a workload trust'],
    ['/users?tab=groups', 'Roles of'],
    ['/account', 'New access key'],
    ['/jobs?tab=schedules', 'Run now: audit-purge'],
    ['/robots', /^(New|Create).* robot/],
  ] as const) {
    await open(page, sample.office, path);
    await page.getByRole('button', { name: button }).first().click();
    await expect(page.getByRole('dialog')).toBeVisible();
    await settled(page);
    expect.soft(await violations(page), path).toEqual([]);
  }
  await open(page, sample.office, '/sign-in', null);
  expect(await violations(page)).toEqual([]);

  await page.emulateMedia({ contrast: 'more' });
  await open(page, sample.office, '/');
  await expect(page.locator('html')).toHaveAttribute('data-contrast', 'more');
  expect(await violations(page)).toEqual([]);
  await page.getByRole('heading', { level: 1 }).evaluate((heading) => (heading.style.color = '#eee'));
  expect(await violations(page), 'the check can fail').toEqual([expect.stringContaining('light: color-contrast')]);
});

for (const [user, sees, hidden] of [
  [null, 'library/alpine', /\b(shop|plant)\b/],
  ['ana', 'shop/till', /\bplant\b(?!-porto)/],
] as const) {
  test(`${user ?? 'a visitor'} is offered only pages that work, and sees no foreign project`, async ({
    page,
    sample,
  }) => {
    await open(page, sample.office, '/', user);
    await crawl(page, ['/', `/images/${sees}`], async (view) => {
      expect.soft(await page.locator('[data-failed]').allTextContents(), view).toEqual([]);
      expect.soft(await page.locator('h1').innerText(), view).not.toBe('For administrators');
      expect.soft(await page.locator('body').innerText(), view).not.toMatch(hidden);
    });
  });
}
