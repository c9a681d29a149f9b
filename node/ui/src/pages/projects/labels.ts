// Labels, which belong to one project or to all.
import type { Api } from '@/api/client';

export const scopeOf = (projectId?: number) => ({ scope: projectId === undefined ? 'g' : 'p', project_id: projectId });

/** The colour as `#rrggbb`, if it is one. */
export function colourOf({ color }: Api['Label']): string | undefined {
  const long = color.length === 4 ? color.replace(/\w/g, '$&$&') : color;
  return /^#[\da-f]{6}$/i.test(long) ? long : undefined;
}
