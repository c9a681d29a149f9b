// The places of sites on the map: regions, and in each the hubs with their leaves. Every list is bounded, the worst first.
import { byName } from '@/frame/format';
import type { JudgedSite } from '../sites';

/** The worst first. */
export const MARKS = {
  error: 'error',
  offline: 'warning',
  warning: 'warning',
  behind: 'warning',
  unknown: 'neutral',
  copying: 'info',
  closed: 'neutral',
  good: 'good',
} as const;
export type Mark = keyof typeof MARKS;

const MOST_REGIONS = 10;
const MOST_HUBS = 4;

export function markOf({ state, tone, closed, replication, report }: JudgedSite): Mark {
  if (state === 'offline') return closed ? 'closed' : 'offline';
  if (tone === 'error' || replication.state === 'failing') return 'error';
  if (tone === 'warning') return 'warning';
  if (tone === 'neutral' || report?.overdue) return 'unknown';
  if (replication.copying) return 'copying';
  return replication.state === 'behind' || replication.state === 'unknown' ? replication.state : 'good';
}

/** The first groups by name, and then one without a name for the `merged` others. */
function grouped(sites: JudgedSite[], most: number, nameOf: (site: JudgedSite) => string) {
  const all = [...Map.groupBy(sites, nameOf)];
  const kept = new Map(all.length > most ? all.slice(0, most - 1) : all);
  const groups = [...kept].sort(([a], [b]) => byName(a, b)).map(([name, members]) => ({ name, members, merged: 0 }));
  const members = sites.filter((site) => !kept.has(nameOf(site)));
  return members.length ? [...groups, { name: '', members, merged: all.length - kept.size }] : groups;
}

export function regionsOf(sites: JudgedSite[]) {
  const byMark = Map.groupBy(sites, markOf);
  const sorted = (Object.keys(MARKS) as Mark[]).flatMap((mark) => byMark.get(mark) ?? []);
  const regionOf = new Map(sites.map(({ site, labels }) => [site, labels.region ?? '']));
  // A leaf with several hubs is drawn once, if possible at one of its region.
  const hubOf = ({ site, report }: JudgedSite) =>
    report?.hubs.find((hub) => regionOf.get(hub) === regionOf.get(site)) ?? report?.hubs[0] ?? '';
  const hubs = new Set(sites.map(hubOf));

  return grouped(sorted, MOST_REGIONS, ({ site }) => regionOf.get(site)!).map((region) => ({
    ...region,
    branches: grouped(region.members, MOST_HUBS, (it) =>
      region.merged ? '' : hubs.has(it.site) ? it.site : hubOf(it),
    ).map(({ name, members, merged }) => ({
      name,
      merged,
      /** Absent if it is in another region, or hidden by a filter. */
      hub: members.find(({ site }) => site === name),
      leaves: members.filter(({ site }) => site !== name),
    })),
  }));
}
