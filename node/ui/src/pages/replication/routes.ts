import Repeat from '@lucide/svelte/icons/repeat';
import type { PageRoute } from '@/frame/pages';
import t from '@text/menu';

export default [
  {
    path: '/replication',
    audience: 'fleet',
    load: () => import('./Replication.svelte'),
    menu: { label: t.replication, icon: Repeat, order: 3 },
  },
  {
    path: '/replication/policies/:id',
    audience: 'admin',
    load: () => import('./Policy.svelte'),
    under: '/replication',
  },
  {
    path: '/replication/rules/:id',
    audience: 'admin',
    load: () => import('./OutsideRule.svelte'),
    under: '/replication',
  },
] satisfies PageRoute[];
