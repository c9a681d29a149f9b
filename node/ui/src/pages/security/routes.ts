import ShieldCheck from '@lucide/svelte/icons/shield-check';
import type { PageRoute } from '@/frame/pages';
import t from '@text/menu';

export default [
  {
    path: '/security',
    audience: 'fleet',
    load: () => import('./Security.svelte'),
    menu: { label: t.security, icon: ShieldCheck, order: 7 },
  },
  { path: '/security/dry-run', audience: 'admin', load: () => import('./DryRunPage.svelte'), under: '/security' },
  {
    path: '/projects/:project/dry-run',
    audience: 'account',
    load: () => import('./DryRunPage.svelte'),
    under: '/projects',
  },
] satisfies PageRoute[];
