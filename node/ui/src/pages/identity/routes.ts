import KeyRound from '@lucide/svelte/icons/key-round';
import type { PageRoute } from '@/frame/pages';
import menu from '@text/menu';

export default [
  {
    path: '/identity',
    audience: 'admin',
    load: () => import('./Identity.svelte'),
    menu: { label: menu.identity, icon: KeyRound, group: 'access', order: 4 },
  },
  { path: '/identity/:kind/:id', audience: 'admin', load: () => import('./Source.svelte'), under: '/identity' },
] satisfies PageRoute[];
