// The traffic of the whole mesh in the last day, added up from the figures of its sites.
import { api, at, body, type Api } from '@/api/client';
import { eachSite, type Site } from '../mesh/sites';

/** A site of an earlier version lacks some figures. */
type Totals = Partial<Api['SeriesTotals']>;

const MOST_ASKED = 100;
const FRESH_MS = 5 * 60_000;
const PATIENCE_MS = 5_000;
const answers = new Map<string, { asked: number; totals: Promise<Totals | undefined> }>();

/** The series that count as bytes saved. */
export const SAVINGS = ['cache_saved_bytes', 'uplink_saved_bytes'] as const;

/** The other sites that are asked. A metered one would pay for it. */
export const askedSites = (sites: Site[]) =>
  sites
    .filter(({ state, metered, here }) => state === 'online' && !metered && !here)
    .slice(0, MOST_ASKED - 1)
    .map(({ site }) => site);

async function ask(site?: string): Promise<Totals> {
  const params = { query: { range: 'day', only_totals: true } } as const;
  const signal = site ? AbortSignal.timeout(PATIENCE_MS) : undefined;
  return (await body(api.GET('/mesh/node/series', { params, signal, ...at(site) }))).totals;
}

/** The sums over this site and those of `others` that answer, and the number of sites in them. */
export async function loadTotals(others: string[]) {
  const all = [await ask()];
  await eachSite(others, async (site) => {
    if (Date.now() - (answers.get(site)?.asked ?? 0) > FRESH_MS)
      answers.set(site, { asked: Date.now(), totals: ask(site).catch(() => undefined) });
    const totals = await answers.get(site)!.totals;
    if (totals) all.push(totals);
  });
  const sum = (names: readonly (keyof Totals)[]) =>
    all.flatMap((totals) => names.map((name) => totals[name] ?? 0)).reduce((a, b) => a + b);
  return { sites: all.length, traffic: sum(['peer_bytes']), saved: sum(SAVINGS) };
}
