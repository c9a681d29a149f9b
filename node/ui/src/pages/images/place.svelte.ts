// Loads the project of a repository, and the user's rights in it.
import { resource, type Resource } from '@/frame/resource.svelte';
import { projectRights } from '@/frame/rights.svelte';
import { isCache, loadProject } from '../projects/project';
import type { Place } from './image';

export function loadPlace(names: () => { project: string; repository: string }): Resource<Place> {
  const place: Resource<Place> = resource(
    async () => {
      const { project: name, repository } = names();
      const project = await loadProject(name);
      return { repository, projectId: project.project_id, isCache: isCache(project), may };
    },
    { topics: ['access'] },
  );
  const may = projectRights(() => place.data?.projectId);
  return place;
}
