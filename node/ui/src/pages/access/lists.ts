// Lists that several of these pages load.
import { allPages, api, type Api } from '@/api/client';
import { warn } from '@/frame/feedback.svelte';
import t from '@text/access';

export const allRoles = () => allPages((query) => api.GET('/mesh/roles', { params: { query } }));

export const allProjects = () =>
  allPages((query) => api.GET('/projects', { params: { query: { ...query, sort: 'name' } } }));

/** The robots of a project, or without one those of the system. */
export function robotsOf(projectId?: number) {
  const q = projectId === undefined ? undefined : `Level=project,ProjectID=${projectId}`;
  return allPages((query) => api.GET('/robots', { params: { query: { ...query, q } } }));
}

/** Whoever is gone may still know the secrets of the robots that they made. */
export function tellRobotsLeft(name: string, { robots }: Api['RobotsLeft']) {
  if (robots.length) warn(t.robotsLeft(name, robots));
}
