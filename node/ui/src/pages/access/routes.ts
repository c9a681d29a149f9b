import Bot from '@lucide/svelte/icons/bot';
import ChartPie from '@lucide/svelte/icons/chart-pie';
import IdCard from '@lucide/svelte/icons/id-card';
import ScrollText from '@lucide/svelte/icons/scroll-text';
import ShieldQuestionMark from '@lucide/svelte/icons/shield-question-mark';
import SlidersHorizontal from '@lucide/svelte/icons/sliders-horizontal';
import Users from '@lucide/svelte/icons/users';
import type { PageRoute } from '@/frame/pages';
import menu from '@text/menu';

export default [
  {
    path: '/users',
    audience: 'admin',
    load: () => import('./Users.svelte'),
    menu: { label: menu.users, icon: Users, group: 'access', order: 1 },
  },
  { path: '/users/:id', audience: 'admin', load: () => import('./UserPage.svelte'), under: '/users' },
  {
    path: '/robots',
    audience: 'admin',
    load: () => import('./Robots.svelte'),
    menu: { label: menu.robots, icon: Bot, group: 'access', order: 2 },
  },
  {
    path: '/roles',
    audience: 'admin',
    load: () => import('./Roles.svelte'),
    menu: { label: menu.roles, icon: IdCard, group: 'access', order: 3 },
  },
  {
    path: '/quotas',
    audience: 'admin',
    load: () => import('./Quotas.svelte'),
    menu: { label: menu.quotas, icon: ChartPie, group: 'administration', order: 3 },
  },
  {
    path: '/why',
    audience: 'account',
    load: () => import('./Why.svelte'),
    menu: { label: menu.why, icon: ShieldQuestionMark, group: 'access', order: 5 },
  },
  {
    path: '/audit',
    audience: 'admin',
    load: () => import('./Audit.svelte'),
    menu: { label: menu.audit, icon: ScrollText, group: 'access', order: 6 },
  },
  { path: '/account', audience: 'account', load: () => import('./Account.svelte') },
  {
    path: '/settings',
    audience: 'admin',
    load: () => import('./Settings.svelte'),
    menu: { label: menu.settings, icon: SlidersHorizontal, group: 'administration', order: 1 },
  },
] satisfies PageRoute[];
