// Rollouts, kept up to date.
import { api, body, repositoryPath, type Api } from '@/api/client';
import { resource, type Resource } from '@/frame/resource.svelte';

export type Rollout = Api['Rollout'];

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

/** `image` is `REPOSITORY:TAG` or `REPOSITORY@DIGEST`. */
export function watchRollout(image: () => string): Resource<Rollout> {
  const rollout: Resource<Rollout> = resource(
    () => {
      const params = { path: { project_name: repositoryPath(image()).project_name }, query: { image: image() } };
      return body(api.GET('/mesh/projects/{project_name}/rollout', { params }));
    },
    // Bytes arrive at other sites without an event here.
    { topics: ['replication', 'mesh'], every: () => (rollout.data?.copying ? 3_000 : 30_000) },
  );
  return rollout;
}

export const watchRecent = (limit: () => number) =>
  resource(async () => (await body(api.GET('/mesh/rollouts', { params: { query: { limit: limit() } } }))).rollouts, {
    topics: ['replication', 'images', 'mesh'],
    every: 5_000,
  });
