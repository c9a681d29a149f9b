import ArrowDownToLine from '@lucide/svelte/icons/arrow-down-to-line';
import Braces from '@lucide/svelte/icons/braces';
import FileCog from '@lucide/svelte/icons/file-cog';
import HardDrive from '@lucide/svelte/icons/hard-drive';
import ListChecks from '@lucide/svelte/icons/list-checks';
import type { PageRoute } from '@/frame/pages';
import t from '@text/menu';

export default [
  {
    path: '/downloads',
    audience: 'admin',
    load: () => import('./Downloads.svelte'),
    menu: { label: t.downloads, icon: ArrowDownToLine, group: 'maintenance', order: 3 },
  },
  {
    path: '/jobs',
    audience: 'admin',
    load: () => import('./Jobs.svelte'),
    menu: { label: t.jobs, icon: ListChecks, group: 'maintenance', order: 1 },
  },
  { path: '/jobs/:job', audience: 'admin', load: () => import('./Job.svelte'), under: '/jobs' },
  {
    path: '/storage',
    audience: 'admin',
    load: () => import('./Storage.svelte'),
    menu: { label: t.storage, icon: HardDrive, group: 'maintenance', order: 2 },
  },
  {
    path: '/configuration',
    audience: 'admin',
    load: () => import('./Configuration.svelte'),
    menu: { label: t.configuration, icon: FileCog, group: 'maintenance', order: 6 },
  },
  {
    path: '/api',
    audience: 'account',
    load: () => import('./ApiRoutes.svelte'),
    menu: { label: t.api, icon: Braces, group: 'administration', order: 4 },
  },
  { path: '/api/:id', audience: 'account', load: () => import('./ApiRequest.svelte'), under: '/api' },
] satisfies PageRoute[];
