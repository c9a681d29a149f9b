import GitMerge from '@lucide/svelte/icons/git-merge';
import Search from '@lucide/svelte/icons/search';
import Trash from '@lucide/svelte/icons/trash';
import type { PageRoute } from '@/frame/pages';
import t from '@text/menu';

export default [
  {
    path: '/images/:project/*repository',
    audience: 'anybody',
    load: () => import('./Repository.svelte'),
    under: '/projects',
  },
  {
    path: '/images/:project/*repository@:reference',
    audience: 'anybody',
    load: () => import('./Artifact.svelte'),
    under: '/projects',
  },
  {
    path: '/search',
    audience: 'anybody',
    load: () => import('./Search.svelte'),
    menu: { label: t.search, icon: Search, order: 5 },
  },
  {
    path: '/conflicts',
    audience: 'admin',
    load: () => import('./Conflicts.svelte'),
    menu: { label: t.conflicts, icon: GitMerge, group: 'maintenance', order: 4 },
  },
  {
    path: '/deleted',
    audience: 'admin',
    load: () => import('./Deleted.svelte'),
    menu: { label: t.deleted, icon: Trash, group: 'maintenance', order: 5 },
  },
] satisfies PageRoute[];
