// What the signed-in user may do in a project, so that pages offer only that. The node checks each request itself.
import { api, body } from '@/api/client';
import { resource } from './resource.svelte';
import { session } from './session.svelte';

/** Takes Harbor's words, such as `may('tag', 'delete')`. */
export type May = (resource: string, action: string) => boolean;

export function projectRights(projectId: () => number | undefined): May {
  const id = $derived(projectId());
  const held = resource(
    async () => {
      if (!session.user || session.isAdmin || id === undefined) return [];
      const query = { scope: `/project/${id}`, relative: true };
      return body(api.GET('/users/current/permissions', { params: { query } }));
    },
    { topics: ['access'] },
  );
  return (what, action) =>
    session.isAdmin || !!held.data?.some((pair) => pair.resource === what && pair.action === action);
}
