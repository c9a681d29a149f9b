// Rollouts, kept up to date.
import { api, body, repositoryPath, type Api } from '@/api/client';
import { resource, type Resource } from '@/frame/resource.svelte';

export type Rollout = Api['Rollout'];
export type Counts = Omit<Api['RegionRollout'], 'region'>;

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

/**
 * `image` is `REPOSITORY:TAG` or `REPOSITORY@DIGEST`. A digest counts as it does in the grid of releases.
 * With `override`, only the sites count to which an override of the tag gives that digest.
 */
export function watchRollout(image: () => string, override?: () => string | undefined): Resource<Rollout> {
  const rollout: Resource<Rollout> = resource(
    () => {
      const query = { image: image(), release: true, override: override?.() };
      const params = { path: { project_name: repositoryPath(image()).project_name }, query };
      return body(api.GET('/mesh/projects/{project_name}/rollout', { params }));
    },
    // Bytes arrive at other sites without an event here.
    { topics: ['replication', 'mesh'], every: () => (rollout.data?.copying ? 3_000 : 30_000) },
  );
  return rollout;
}
