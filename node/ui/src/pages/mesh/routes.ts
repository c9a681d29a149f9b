import Network from '@lucide/svelte/icons/network';
import type { PageRoute } from '@/frame/pages';
import t from '@text/menu';

export default [
  {
    path: '/mesh',
    audience: 'fleet',
    load: () => import('./Mesh.svelte'),
    menu: { label: t.sites, icon: Network, order: 2 },
  },
  { path: '/mesh/sites/:name', audience: 'fleet', load: () => import('./Site.svelte'), under: '/mesh' },
] satisfies PageRoute[];
