// The table of pages, collected from `pages/*/routes.ts`. The menu, the palette and the browser tests follow it.
import type { Component } from 'svelte';
import type t from '@text/frame';

export type Audience = 'anybody' | 'account' | 'fleet' | 'admin';

export interface PageRoute {
  /** `:name` matches one segment and `*name` several. The page gets them as properties. */
  path: string;
  /** Only decides what is offered. The node decides what is allowed. */
  audience: Audience;
  load: () => Promise<{ default: Component<any> }>;
  /** An entry with a `group` is folded away until the group or one of its pages is opened. */
  menu?: { label: string; icon: Component; group?: keyof typeof t.groups; order: number };
  /** For a page without a menu entry: the path of the entry that it belongs to. */
  under?: string;
}

const modules = import.meta.glob<PageRoute[]>('../pages/*/routes.ts', { eager: true, import: 'default' });

export const pages: PageRoute[] = Object.values(modules).flat();

export function findPage(path: string): { route: PageRoute; values: Record<string, string> } | undefined {
  for (const route of pages) {
    const pattern = route.path.replace(
      /([:*])(\w+)/g,
      (_, kind, name) => `(?<${name}>[^@${kind === ':' ? '/' : ''}]+)`,
    );
    const found = new RegExp(`^${pattern}$`).exec(decoded(path));
    if (found) return { route, values: { ...found.groups } };
  }
}

function decoded(path: string): string {
  try {
    return decodeURIComponent(path);
  } catch {
    return path;
  }
}
