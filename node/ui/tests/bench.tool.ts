// Measures the console and prints Markdown: `PORTOLAN_BIN=../../target/release/portolan npm run bench`, on an idle machine.
import { readFileSync } from 'node:fs';
import { open, settled, test } from './kit';
import { pushImage } from './kit/images';

const ROUNDS = 9;

function report(what: string, bar: string, values: number[], unit: string) {
  const sorted = values.toSorted((a, b) => a - b).map((value) => value.toFixed(1));
  console.log(`| ${what} | ${bar} | ${sorted[sorted.length >> 1]} ${unit} [${sorted[0]}–${sorted.at(-1)}] |`);
}

test('first load, and the way of an event to the screen', async ({ page, sample: { office } }) => {
  // Checking a password takes tens of MiB for a moment, so the lowest of many readings counts.
  const memory = async () => {
    const readings = [];
    for (let second = 0; second < 12; second++) {
      await fetch(`${office.url}/readyz`);
      await page.waitForTimeout(1_000);
      readings.push(Number(/RssAnon:\s*(\d+)/.exec(readFileSync(`/proc/${office.pid}/status`, 'utf8'))![1]) / 1024);
    }
    return Math.min(...readings);
  };
  const before = await memory();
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
  report('anonymous memory that all this adds to the node', '≤ 8 MiB', [(await memory()) - before], 'MiB');
  console.log(`The node had ${before.toFixed(1)} MiB before.`);
});
