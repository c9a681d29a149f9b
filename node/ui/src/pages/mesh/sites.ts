// What pages read about sites, and the one place that turns it into a state.
import { api, body, type Api } from '@/api/client';
import { resource } from '@/frame/resource.svelte';
import type { Tone } from '@/parts';
import type t from '@text/mesh';

// The client widens the tuple `blamed`, which no page reads.
type Site = Omit<Api['SiteOverview'], 'blamed'>;
type Mesh = Pick<Api['MeshOverview'], 'agreed'> & { sites: Site[] };
export type SiteState = keyof typeof t.states;

export const watchSites = () => resource(() => body(api.GET('/mesh/sites')), { topics: ['mesh'], every: 5_000 });
export const watchLinks = () => resource(() => body(api.GET('/mesh/links')), { topics: ['mesh'], every: 5_000 });
export const watchProblems = () =>
  resource(() => body(api.GET('/mesh/problems')), { topics: ['mesh', 'jobs'], every: 5_000 });

export const isMember = (site: Site) => site.standing === 'in' || site.standing === 'suspended';
export const isAway = (site: Site) => isMember(site) && !!site.absence && !site.absence.unreported;

/** Seconds since a site is known to have been in sync with another. */
export function lagOf(site: Site, mesh: Mesh): number | undefined {
  if (site.here) return mesh.agreed ?? undefined;
  // A site of version 0.3 tells only what the other last reported.
  return site.lag ?? (site.fresh ? site.status?.lag : undefined);
}

export interface JudgedSite extends Site {
  state: SiteState;
  /** That of its worst problem, as on the home page. */
  tone: Tone;
  lag: number | undefined;
  problems: Api['MeshProblem'][];
}

/** The sites with their states, the worst first. */
export function judged(mesh: Mesh, all: Api['MeshProblem'][] = []): JudgedSite[] {
  const bySite = Map.groupBy(all, ({ site }) => site);
  const rank = ({ tone, state }: JudgedSite) =>
    state === 'ended' ? 9 : ['error', 'warning', 'neutral', 'good'].indexOf(tone);
  return mesh.sites
    .map((site) => {
      const problems = site.standing === 'ended' ? [] : (bySite.get(site.site) ?? []);
      const state = stateOf(site, problems);
      return { ...site, problems, lag: lagOf(site, mesh), state, tone: toneOf(state, problems) };
    })
    .sort((a, b) => rank(a) - rank(b));
}

function stateOf(site: Site, problems: Api['MeshProblem'][]): SiteState {
  if (site.standing === 'ended' || site.standing === 'lapsed' || site.standing === 'suspended') return site.standing;
  if (site.absence) return isAway(site) ? 'away' : 'unheard';
  if (problems.some(({ kind }) => kind === 'cut_off')) return 'cutOff';
  if (problems.some(({ kind }) => kind === 'site_lagging')) return 'lagging';
  return problems.some(({ severity }) => severity !== 'notice') ? 'troubled' : 'healthy';
}

function toneOf(state: SiteState, problems: Api['MeshProblem'][]): Tone {
  if (problems.some(({ severity }) => severity === 'error')) return 'error';
  if (state === 'healthy') return 'good';
  return state === 'ended' || state === 'unheard' ? 'neutral' : 'warning';
}

/** From this share of lost packets on, a link is shown as lossy. */
export const LOSSY = 0.01;
