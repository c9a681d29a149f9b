// The sites at which images are in use, and the tone of a site's figure.
import { api, body, type Api } from '@/api/client';
import { resource } from '@/frame/resource.svelte';
import { session } from '@/frame/session.svelte';
import type { Tone } from '@/parts';
import { ifAllowed } from '../../security/security';

/** For one project, or for all. Null if the user may not know. */
export const watchUsage = (project: () => string | undefined = () => undefined) =>
  resource<Api['ImageUsage'] | null>(
    async () => {
      const project_name = project();
      if (!session.user) return null;
      if (!project_name) return ifAllowed(body(api.GET('/mesh/image-usage')));
      const params = { path: { project_name } };
      return ifAllowed(body(api.GET('/mesh/projects/{project_name}/image-usage', { params })));
    },
    { every: 60_000 },
  );

export type Usage = ReturnType<typeof watchUsage>;

export function toneOf({ total, pullable, fetching, stale }: Api['InUseFigures']): Tone {
  if (pullable + fetching < total) return 'warning';
  if (stale) return 'neutral';
  return fetching ? 'info' : 'good';
}
