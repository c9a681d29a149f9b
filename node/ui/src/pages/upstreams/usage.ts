// The use of upstreams at the site that the address names.
import { api, at, body, type Api } from '@/api/client';
import { percent } from '@/frame/format';
import { resource } from '@/frame/resource.svelte';
import { address } from '@/frame/router.svelte';
import common from '@text/frame';

export const watchUsage = () =>
  resource(() => body(api.GET('/mesh/upstreams', at(address.value('site')))), { topics: ['access'], every: 5_000 });

export const hitRatio = ({ hits, misses }: Api['UpstreamUsage']) =>
  hits + misses ? percent(hits / (hits + misses)) : common.none;
