// The places of sites on the map: regions, and in each the hubs with their leaves. Every list is bounded, the worst first.
import { byName } from '@/frame/format';
import type { JudgedSite } from '../sites';

const MOST_REGIONS = 10;
const MOST_HUBS = 4;

/** The first groups by name, and then one without a name for the `merged` others. */
function grouped(sites: JudgedSite[], most: number, nameOf: (site: JudgedSite) => string) {
  const all = [...Map.groupBy(sites, nameOf)];
  const kept = new Map(all.length > most ? all.slice(0, most - 1) : all);
  const groups = [...kept].sort(([a], [b]) => byName(a, b)).map(([name, members]) => ({ name, members, merged: 0 }));
  const members = sites.filter((site) => !kept.has(nameOf(site)));
  return members.length ? [...groups, { name: '', members, merged: all.length - kept.size }] : groups;
}

/** The sites are in the order of `judged`. */
export function regionsOf(sites: JudgedSite[]) {
  const regionOf = new Map(sites.map(({ site, labels }) => [site, labels.region ?? '']));
  // A leaf with several hubs is drawn once, if possible at one of its region.
  const hubOf = ({ site, report }: JudgedSite) =>
    report?.hubs.find((hub) => regionOf.get(hub) === regionOf.get(site)) ?? report?.hubs[0] ?? '';
  const hubs = new Set(sites.map(hubOf));

  return grouped(sites, MOST_REGIONS, ({ site }) => regionOf.get(site)!).map((region) => ({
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
