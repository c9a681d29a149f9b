// Measures the console and prints Markdown: `PORTOLAN_BIN=../../target/release/portolan npm run bench`, on an idle machine.
import type { Page } from '@playwright/test';
import { readFileSync } from 'node:fs';
import { expect, open, settled, test } from './kit';
import { simulateFleet } from './kit/fleet';
import { pushImage } from './kit/images';

const ROUNDS = 9;

function report(what: string, bar: string, values: number[], unit: string) {
  const sorted = values.toSorted((a, b) => a - b).map((value) => value.toFixed(1));
  console.log(`| ${what} | ${bar} | ${sorted[sorted.length >> 1]} ${unit} [${sorted[0]}–${sorted.at(-1)}] |`);
}

/** Milliseconds that the page has spent in scripts. */
async function scriptClock(page: Page) {
  const devtools = await page.context().newCDPSession(page);
  await devtools.send('Performance.enable');
  return async () =>
    (await devtools.send('Performance.getMetrics')).metrics.find(({ name }) => name === 'ScriptDuration')!.value * 1000;
}

test('first load, and the way of an event to the screen', async ({ page, sample: { office } }) => {
  const memory = () => Number(/RssAnon:\s*(\d+)/.exec(readFileSync(`/proc/${office.pid}/status`, 'utf8'))![1]) / 1024;
  await office.api('GET', '/users/current');
  await page.request.post(`${office.url}/c/login`, { form: { principal: 'nobody', password: 'warms-the-hashing' } });
  const before = memory();
  await open(page, office, '/');
  const devtools = await page.context().newCDPSession(page);
  const [times, sizes, delays]: number[][] = [[], [], []];
  for (let round = 0; round < ROUNDS; round++) {
    await devtools.send('Network.clearBrowserCache');
    await page.goto(office.url);
    await settled(page);
    times.push(await page.evaluate(() => performance.now()));
    const entries = () => [...performance.getEntriesByType('navigation'), ...performance.getEntriesByType('resource')];
    sizes.push(
      ((await page.evaluate(`(${entries})().reduce((sum, entry) => sum + entry.transferSize, 0)`)) as number) / 1000,
    );
  }
  await open(page, office, '/images/library/alpine');
  for (let round = 0; round < ROUNDS; round++) {
    await pushImage(office, `library/alpine:round-${round}`);
    const pushed = performance.now();
    await page.waitForFunction((tag) => document.body.innerText.includes(tag), `round-${round}`);
    delays.push(performance.now() - pushed);
  }
  report('home page with an empty cache: transferred, data included', '≤ 200 KB', sizes, 'KB');
  report('the same: until all is shown', '< 1 s', times, 'ms');
  report('from the 201 of a push to the tag on screen', '≤ 1 s', delays, 'ms');
  report('anonymous memory that all this adds to the node', '≤ 8 MiB', [memory() - before], 'MiB');
});

test('the map of 500 sites and 2,000 links', async ({ page, nodes }) => {
  await simulateFleet(page, 500, 4);
  await open(page, await nodes.first(), '/mesh');
  const map = page.getByRole('img', { name: 'Map of 500 sites and 2,000 links' });
  await expect(map).toBeVisible();
  const { x, y, width, height } = (await map.boundingBox())!;
  const scripting = await scriptClock(page);
  for (const action of ['pointing at', 'dragging']) {
    const frames: number[] = [];
    await page.mouse.move(x + width / 2, y + height / 2);
    if (action === 'dragging') await page.mouse.down();
    for (let frame = 0; frame < 150; frame++) {
      const before = await scripting();
      await page.mouse.move(x + width / 2 + 150 * Math.sin(frame / 9), y + height / 2 + 90 * Math.cos(frame / 7));
      await page.evaluate(() => new Promise(requestAnimationFrame));
      frames.push((await scripting()) - before);
    }
    await page.mouse.up();
    console.log(`${frames.filter((time) => time > 8).length} of ${frames.length} frames above the bar`);
    report(`scripting per frame, ${action} a map of 500 simulated sites and 2,000 links`, '≤ 8 ms', frames, 'ms');
  }
  await page.getByRole('button', { name: 'Show all sites' }).click();
  await page.screenshot({ path: test.info().outputPath('fleet.png') });
});
