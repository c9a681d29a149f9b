import CloudDownload from '@lucide/svelte/icons/cloud-download';
import type { PageRoute } from '@/frame/pages';
import t from '@text/menu';

export default [
  {
    path: '/upstreams',
    audience: 'admin',
    load: () => import('./Upstreams.svelte'),
    menu: { label: t.upstreams, icon: CloudDownload, order: 6 },
  },
  { path: '/upstreams/:id', audience: 'admin', load: () => import('./Upstream.svelte'), under: '/upstreams' },
] satisfies PageRoute[];
