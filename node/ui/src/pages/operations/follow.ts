import { api, at, body, type Api } from '@/api/client';

/** Polls a job until it ends, or until `onward` returns false. */
export async function followJob(id: string, onward: (job: Api['JobInfo']) => boolean, site?: string) {
  for (;;) {
    const job = await body(api.GET('/mesh/jobs/{job}', { params: { path: { job: id } }, ...at(site) }));
    if ((job.state !== 'waiting' && job.state !== 'running') || !onward(job)) return job;
    await new Promise((next) => setTimeout(next, 500));
  }
}
