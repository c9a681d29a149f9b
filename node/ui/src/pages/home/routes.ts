import House from '@lucide/svelte/icons/house';
import type { PageRoute } from '@/frame/pages';
import t from '@text/menu';

export default [
  {
    path: '/',
    audience: 'anybody',
    load: () => import('./Home.svelte'),
    menu: { label: t.home, icon: House, order: 1 },
  },
  { path: '/sign-in', audience: 'account', load: () => import('./SignedIn.svelte') },
] satisfies PageRoute[];
