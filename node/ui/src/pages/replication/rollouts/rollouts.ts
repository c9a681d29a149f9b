// Rollouts, kept up to date.
import { api, body, repositoryPath, type Api } from '@/api/client';
import { resource, type Resource } from '@/frame/resource.svelte';

export type Rollout = Api['Rollout'];
export type Counts = Omit<Api['RegionRollout'], 'region'> & { withdrawn?: number };

/** In the order of the bar. */
export const TONES = {
  stored: 'good',
  copying: 'info',
  waiting: 'neutral',
  unknown: 'neutral',
  offline: 'warning',
  failing: 'error',
} as const;
export const STATES = Object.keys(TONES) as (keyof typeof TONES)[];

/** `image` is `REPOSITORY:TAG` or `REPOSITORY@DIGEST`. A digest counts as it does in the grid of releases. */
export function watchRollout(image: () => string): Resource<Rollout> {
  const rollout: Resource<Rollout> = resource(
    () => {
      const query = { image: image(), release: true };
      const params = { path: { project_name: repositoryPath(image()).project_name }, query };
      return body(api.GET('/mesh/projects/{project_name}/rollout', { params }));
    },
    // Bytes arrive at other sites without an event here.
    { topics: ['replication', 'mesh'], every: () => (rollout.data?.copying ? 3_000 : 30_000) },
  );
  return rollout;
}

export function countsOf(sites: Api['RolloutSite'][]): Counts {
  const counts = { total: sites.length, stored: 0, copying: 0, waiting: 0, unknown: 0, offline: 0, failing: 0 };
  for (const { state } of sites) counts[state]++;
  return { ...counts, withdrawn: sites.filter(({ withdrawn }) => withdrawn).length };
}
