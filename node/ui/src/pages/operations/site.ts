// These pages show one site, which their address names. Without a name it is this site.
import { api, at, body, type Api } from '@/api/client';
import type { Freshness } from '@/frame/resource.svelte';
import { address, go, link, type Query } from '@/frame/router.svelte';

/** Options that send a request to that site. */
export const there = () => at(address.value('site'));

/** The address of a page about the same site. */
export const linkThere = (path: string, query?: Query) => link(path, { site: address.value('site'), ...query });

/** Events tell only of this site, so pages also ask again by themselves. */
export const JOBS: Freshness = { topics: ['jobs'], every: 3_000 };

/** Starts a job, and opens its page. */
export async function startJob(request: Api['JobRequest']) {
  const job = await body(api.POST('/mesh/jobs', { body: request, ...there() }));
  go(linkThere(`/jobs/${job.id}`));
}
