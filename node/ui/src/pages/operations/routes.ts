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
    menu: { label: t.downloads, icon: ArrowDownToLine, group: 'mesh', order: 2 },
  },
  {
    path: '/jobs',
    audience: 'admin',
    load: () => import('./Jobs.svelte'),
    menu: { label: t.jobs, icon: ListChecks, group: 'operations', order: 1 },
  },
  { path: '/jobs/:job', audience: 'admin', load: () => import('./Job.svelte'), under: '/jobs' },
  {
    path: '/storage',
    audience: 'admin',
    load: () => import('./Storage.svelte'),
    menu: { label: t.storage, icon: HardDrive, group: 'operations', order: 2 },
  },
  {
    path: '/configuration',
    audience: 'admin',
    load: () => import('./Configuration.svelte'),
    menu: { label: t.configuration, icon: FileCog, group: 'operations', order: 3 },
  },
  {
    path: '/api',
    audience: 'account',
    load: () => import('./ApiRoutes.svelte'),
    menu: { label: t.api, icon: Braces, group: 'operations', order: 9 },
  },
  { path: '/api/:id', audience: 'account', load: () => import('./ApiRequest.svelte'), under: '/api' },
] satisfies PageRoute[];
