import Boxes from '@lucide/svelte/icons/boxes';
import Tag from '@lucide/svelte/icons/tag';
import type { PageRoute } from '@/frame/pages';
import t from '@text/menu';

export default [
  {
    path: '/projects',
    audience: 'anybody',
    load: () => import('./Projects.svelte'),
    menu: { label: t.projects, icon: Boxes, order: 4 },
  },
  { path: '/projects/:project', audience: 'anybody', load: () => import('./Project.svelte'), under: '/projects' },
  {
    path: '/labels',
    audience: 'admin',
    load: () => import('./Labels.svelte'),
    menu: { label: t.labels, icon: Tag, group: 'administration', order: 2 },
  },
] satisfies PageRoute[];
