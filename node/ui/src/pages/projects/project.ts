// What several pages need to know of a project.
import { api, body, type Api } from '@/api/client';

export const projectPath = (name: string) => ({ path: { project_name_or_id: name } });
export const loadProject = (name: string) =>
  body(api.GET('/projects/{project_name_or_id}', { params: projectPath(name) }));

export const isPublic = (project: Api['Project']) => project.metadata?.public === 'true';
export const isCache = (project: Api['Project']) => !!project.registries?.length;
