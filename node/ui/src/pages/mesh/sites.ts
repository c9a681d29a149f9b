// The list of sites with their problems, and its filter.
import { api, body, type Api } from '@/api/client';
import { byName } from '@/frame/format';
import { resource, type Freshness } from '@/frame/resource.svelte';
import { address } from '@/frame/router.svelte';
import type { Tone } from '@/parts';
import { labelWords, wordsOf } from './labels';

// The client widens the tuple `blamed`, which no page reads.
export type Site = Omit<Api['ListedSite'], 'blamed'>;

export const loadSites = async (selector?: string): Promise<Site[]> =>
  (await body(api.GET('/mesh/site-list', { params: { query: { site: selector } } }))).sites;
const SITES: Freshness = { topics: ['mesh', 'replication', 'jobs'], every: 5_000 };
/** The sites with their conditions, and the counts of their standings. */
export const watchSiteList = () =>
  resource(() => body(api.GET('/mesh/site-list', { params: { query: { condition: true } } })), SITES);
export const watchLinks = () => resource(() => body(api.GET('/mesh/links')), { topics: ['mesh'], every: 5_000 });
export const watchProblems = () =>
  resource(() => body(api.GET('/mesh/problems')), { topics: ['mesh', 'jobs'], every: 5_000 });

export const isMember = ({ state }: Site) => state !== 'removed';

/** Its state for people. The API's `removed` also covers a revoked site. */
export const shownState = ({ state, removal }: Site) => (removal?.revoked ? 'revoked' : state);

/** Its disk and last error: by its own status while that arrives, else by its report. */
export function healthOf({ status, report, fresh, hearsay }: Site) {
  const { disk_used, disk_total, last_error } =
    (!(fresh && !hearsay && status) && report?.disk_total ? report : status) ?? {};
  return { used: disk_used ?? 0, total: disk_total ?? 0, error: last_error };
}

/** Every `NAME=VALUE` that one of the sites has. */
export const labelsOf = (sites: Site[]) => [...new Set(sites.flatMap(({ labels }) => labelWords(labels)))].sort(byName);

/** The colours of the node's marks, the worst first. */
export const MARKS = {
  error: 'error',
  offline: 'warning',
  warning: 'warning',
  behind: 'warning',
  unknown: 'neutral',
  copying: 'info',
  closed: 'neutral',
  good: 'good',
} as const satisfies Record<Mark, Tone>;
export type Mark = Api['SiteMark'];
export const STATE_TONES = {
  expired: 'error',
  offline: 'warning',
  unknown: 'neutral',
  online: 'good',
  removed: 'neutral',
} as const;
export const REPLICATION_TONES = {
  failing: 'error',
  behind: 'warning',
  unknown: 'neutral',
  complete: 'good',
  none: 'neutral',
} as const;
/** The standings that the node counts, in the order of a bar. */
export const STANDINGS = ['complete', 'unknown', 'behind', 'failing'] as const;

export type JudgedSite = Site & Api['SiteCondition'] & { tone: Tone };

/** The sites of `watchSiteList` with the fields of their conditions, the worst first. */
export function judged(sites: Site[] = []): JudgedSite[] {
  const order = Object.keys(MARKS);
  const rank = ({ mark, state }: JudgedSite) => (state === 'removed' ? order.length : order.indexOf(mark));
  return sites
    .map((site) => ({ ...site, ...site.condition!, tone: MARKS[site.condition!.mark] }))
    .sort((a, b) => rank(a) - rank(b) || byName(a.site, b.site));
}

/** The sites that match the filters in the address. A searched word is `NAME=VALUE`, `NAME!=VALUE`, or any part of a name or label. */
export function filtered(sites: JudgedSite[]): JudgedSite[] {
  const [state, replication, version] = ['state', 'replication', 'version'].map(address.value);
  const words = wordsOf(address.value('q').toLowerCase().replaceAll('&', ' '));
  return sites.filter((site) => {
    const own = [site.site, ...labelWords(site.labels)].map((word) => word.toLowerCase());
    const matches = (word: string) => {
      if (word.includes('!=')) return !own.includes(word.replace('!=', '='));
      return /=./.test(word) ? own.includes(word) : own.some((it) => it.includes(word.replace(/^\*|\*$/g, '')));
    };
    return (
      (state ? shownState(site) === state || (state === 'closed' && site.closed) : site.state !== 'removed') &&
      (!replication || site.replication.state === replication) &&
      (!version || (site.version ?? 'unknown') === version) &&
      words.every(matches)
    );
  });
}

/** The query that narrows the filter to one more site label. */
export const withLabel = (label: string) => ({
  q: [...new Set([...wordsOf(address.value('q')), label])].join(' '),
  page: '',
});

/** Visits sites three at a time, which leaves the browser connections for the rest of the page. */
export async function eachSite(names: string[], visit: (name: string) => Promise<unknown>) {
  const queue = names.values();
  const work = async () => {
    for (const name of queue) await visit(name);
  };
  await Promise.all([work(), work(), work()]);
}

/** From this share of lost packets on, a link is shown as lossy. */
export const LOSSY = 0.01;
