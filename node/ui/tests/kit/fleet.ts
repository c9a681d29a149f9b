// A simulated mesh of many sites, given to the page in place of the node's own answers. Only the first site is a real node.
import type { Page } from '@playwright/test';
import type { components } from '../../src/api/schema';

type Api = components['schemas'];

const REGIONS = ['north', 'south', 'west', 'east', 'coast', 'islands', 'alps', 'centre'];
const IMAGE_BYTES = 9 * 2 ** 20;
const minutesAgo = (minutes: number) => Date.now() - minutes * 60_000;

/** Two hubs, then their leaves. Every thirteenth shop is offline, beginning with shop-3, and every thirtieth downloads. */
function siteOf(number: number, size: number): Api['ListedSite'] {
  const shop = number - 1;
  const isOffline = shop % 13 === 3;
  const copying = shop % 30 === 4 && !isOffline;
  const isBehind = isOffline || copying;
  const version = number % 9 === 8 ? '0.3.0' : '0.4.0';
  return {
    site: ['hq', 'hub'][number] ?? `shop-${shop}`,
    node: number.toString(16).padStart(64, '0'),
    here: number === 0,
    standing: 'in',
    authority: shop < 1,
    labels: { region: REGIONS[number % (size > 100 ? REGIONS.length : 2)], tier: shop < 1 ? 'hub' : 'store' },
    grant_ends: Date.now() + 1e10,
    last_contact: minutesAgo(isOffline ? 7 * number : 0),
    fresh: !isOffline,
    state: isOffline ? 'offline' : 'online',
    version,
    replication: {
      state: shop < 1 ? 'none' : isBehind ? 'behind' : 'complete',
      wanted: 4,
      missing_images: Number(isBehind),
      missing_bytes: isBehind ? IMAGE_BYTES : 0,
      copying,
    },
    report: {
      as_of: minutesAgo(1),
      overdue: false,
      truncated: false,
      hubs: shop < 1 ? [] : [number % 2 ? 'hub' : 'hq'],
      last_error: '',
    },
    condition: { mark: isOffline ? 'offline' : copying ? 'copying' : 'good', troubles: [] },
    status: {
      version,
      disk_used: (20 + ((number * 7) % 60)) * 2 ** 30,
      disk_total: 2 ** 37,
      records: 9,
      tags: 9,
      lag: 1,
      last_error: '',
    },
  };
}

function countsOf(sites: Api['RolloutSite'][]) {
  const counts = { total: sites.length, stored: 0, copying: 0, waiting: 0, failing: 0, offline: 0, unknown: 0 };
  for (const { state } of sites) counts[state]++;
  return counts;
}

/** Offline shops lack till:v4. */
function rolloutOf(tag: number, shops: Api['ListedSite'][], listed?: number): Api['Rollout'] {
  const sites = shops.map(({ site, state, labels, last_contact }): Api['RolloutSite'] => ({
    site,
    region: labels.region,
    site_state: state,
    last_contact,
    ...(state === 'offline' && tag === 4
      ? { state, reason: 'the site is offline', missing_bytes: IMAGE_BYTES }
      : { state: 'stored' }),
  }));
  return {
    repository: tag > 2 ? 'shop/till' : 'shop/scale',
    tag: `v${tag}`,
    digest: digestOf(tag),
    bytes: IMAGE_BYTES,
    ...countsOf(sites),
    regions: REGIONS.map((region) => ({ region, ...countsOf(sites.filter((it) => it.region === region)) })).filter(
      ({ total }) => total,
    ),
    pushed: minutesAgo(4 + (4 - tag) * 3_000),
    policies: ['releases'],
    targeted: true,
    sites: sites.slice(0, listed),
  };
}

function rolloutsOf(shops: Api['ListedSite'][]): Api['RecentRollouts'] {
  const rollout = { ...rolloutOf(4, shops.slice(0, 2)), tag: 'prod' };
  return {
    rollouts: [4, 3, 2, 1].map((tag) => rolloutOf(tag, shops, 5)),
    overrides: [{ at: 'shop-1,shop-2', hold: false, version_tags: ['v4'], rollout }],
  };
}

function criticalOf(shops: Api['ListedSite'][]): Api['CriticalImagesInUse'] {
  const image = { repository: 'shop/till', digest: digestOf(3), tags: ['v3'], critical: 1, cves: ['CVE-2099-0001'] };
  const images = [{ ...image, site_count: shops.length, sites: shops.slice(0, 5).map(({ site }) => site) }];
  return { images, more: 0, unscanned: 1, known_sites: shops.length, unknown_sites: 2 };
}

/** shop-3 joined 20 days ago. It was offline for eight minutes, within two hours in which the first site was down. */
function historyOf(): Api['ProblemHistory'] {
  const [since, before, from, until, after] = [28_800, 9_060, 9_008, 9_000, 8_932].map(minutesAgo);
  const gaps = [
    { offline: false, from: before, until: after },
    { offline: true, from, until },
  ];
  const problem = { kind: 'site_away', severity: 'warning', site: 'shop-3', since: from, advice: '' } as const;
  const problems = [{ problem: { ...problem, summary: 'shop-3 is offline.' }, ended: until }];
  return { since, problems, more: 0, sites: [{ site: 'shop-3', since, gaps }] };
}

const digestOf = (version: number) => `sha256:${`${version}`.repeat(64)}`;

/** `prod` is v3, with v4 as a canary at the first two shops. The second has not changed over yet. */
function tagSitesOf(shops: Api['ListedSite'][]): Api['TagSites'] {
  const [previous, digest, canary] = [2, 3, 4].map(digestOf);
  const sites = shops.map(({ site, state, last_contact }, index): Api['TagSite'] => {
    const overridden = index < 2;
    const expected = overridden ? canary : digest;
    const common = {
      site,
      site_state: state,
      last_contact,
      expected,
      overridden,
      stored: state === 'online',
      in_use_stale: index === 4,
    };
    if (state === 'offline') return { ...common, state, reason: 'the site is offline' };
    if (index === 1)
      return { ...common, state: 'changing', served: digest, in_use: [digest], reason: 'it is fetching the version' };
    return { ...common, state: 'serving', served: expected, in_use: [digest] };
  });
  const time = new Date(minutesAgo(9)).toISOString();
  const override = { id: 1, name: 'canary', repository: 'till', tag: 'prod', digest: canary, sites: 'shop-1,shop-2' };
  return {
    repository: 'shop/till',
    tag: 'prod',
    digest,
    previous,
    sites,
    versions: { [previous]: ['v2'], [digest]: ['v3'], [canary]: ['v4'] },
    overrides: [{ ...override, priority: 1, hold: false, creation_time: time, update_time: time }],
  };
}

function auditOf(sites: Api['ListedSite'][]) {
  const entries = Array.from({ length: 25 }, (_, id) => ({
    id,
    site: sites[id % 2].site,
    op_time: new Date(minutesAgo(id)).toISOString(),
    username: 'admin',
    operation: 'update',
    operation_result: true,
    resource_type: 'site',
    resource: sites[id % sites.length].site,
    changes: [{ field: 'labels.region', old: 'north', new: 'south' }],
  }));
  return {
    entries,
    next: 'more',
    lacking: sites.filter(({ fresh }) => !fresh).map(({ site }) => ({ site, reason: 'it is offline' })),
  };
}

function problemsOf(offline: Api['ListedSite'][]): Api['MeshProblems'] {
  const common = { kind: 'site_away', severity: 'warning' } as const;
  const problems = offline.slice(0, 20).map(({ site, last_contact: since }) => ({
    ...common,
    id: site,
    site,
    since,
    summary: `${site} is offline.`,
    advice: 'Check its power and its network.',
  }));
  const sites = offline.map(({ site }) => site);
  const groups = [{ ...common, title: 'Sites offline', count: sites.length, acknowledged: 0, sites }];
  return { problems, more: sites.length - problems.length, groups, closed_sites: [] };
}

export async function simulateFleet(page: Page, size: number) {
  const sites = () => Array.from({ length: size }, (_, number) => siteOf(number, size));
  const answers = {
    'site-list': () => ({ total: size, sites: sites() }),
    problems: () => problemsOf(sites().filter(({ fresh }) => !fresh)),
    'problem-history': historyOf,
    'critical-images-in-use': () => criticalOf(sites().slice(2)),
    rollouts: () => rolloutsOf(sites().slice(2)),
    audit: () => auditOf(sites()),
    'projects/shop/repositories/till/tags/prod/sites': () => tagSitesOf(sites().slice(2)),
    'projects/shop/rollout': () => rolloutOf(4, sites().slice(2)),
  };
  for (const [path, answer] of Object.entries(answers))
    await page.route(
      ({ pathname }) => pathname === `/api/v2.0/mesh/${path}`,
      (route) => route.fulfill({ json: answer() }),
    );
}
