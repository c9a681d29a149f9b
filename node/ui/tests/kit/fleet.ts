// A simulated mesh of many sites, given to the page in place of the node's own answers. Only the benchmark uses it.
import type { Page } from '@playwright/test';

export async function simulateFleet(page: Page, size: number, linksEach: number) {
  const name = (number: number) => `shop-${number % size}`;
  const sites = Array.from({ length: size }, (_, number) => ({
    site: name(number),
    node: number.toString(16).padStart(64, '0'),
    here: number === 0,
    standing: 'in',
    authority: number < 2,
    labels: { region: `region-${number % 7}`, ...(number % 5 ? {} : { uplink: `line-${number % 140}` }) },
    grant_ends: Date.now() + 1e10,
    last_seen: number % 61 === 60 ? 4_000 : 1,
    fresh: number % 61 !== 60,
    absence: number % 61 === 60 ? { shut_down: false, unreported: false } : null,
    status: {
      version: '0.3.0',
      disk_used: number * 1e8,
      disk_total: 2 ** 37,
      records: 9,
      tags: 9,
      lag: number % 50,
      last_error: '',
    },
  }));
  const links = () =>
    sites.flatMap((_, number) =>
      Array.from({ length: linksEach }, (_, turn) => ({
        from: name(number),
        to: name(number + 7 ** (turn + 1) + Math.floor(turn / 3)),
        path: number % 10 ? 'quic' : 'tcp',
        round_trip_micros: 9_000 + number * 90,
        loss: number % 97 ? 0 : 0.03,
        sent_per_second: number % 40 ? 300 : 2 ** 21,
        received_per_second: Date.now() % 500,
        measured: Date.now(),
      })),
    );
  await page.route('**/mesh/sites', async (route) =>
    route.fulfill({ json: { ...(await (await route.fetch()).json()), sites } }),
  );
  await page.route('**/mesh/links', (route) => route.fulfill({ json: { links: links(), silent: [] } }));
}
