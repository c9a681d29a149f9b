// A dry run, which the node answers part by part.
import { allPages, api, at, body, type Api } from '@/api/client';
import { messageOf } from '@/frame/feedback.svelte';
import { address } from '@/frame/router.svelte';

/** Images of each outcome that are kept for the list. All are counted. */
const MOST_LISTED = 2_500;

const begun = () => ({
  site: '',
  hasGate: false,
  checked: 0,
  unavailable: 0,
  refused: 0,
  warned: 0,
  /** Projects that the site does not hold. */
  absent: 0,
  images: [] as Api['DryRunImage'][],
  isRunning: true,
  failure: '',
});

/** Tries one gate, or all, in one project, or in all, at the site that the address names. Call it in a component. */
export function dryRun(wanted: () => { project?: string; gate?: string }) {
  let result = $state.raw(begun());
  let round = $state(0);
  const site = $derived(address.value('site'));
  const project = $derived(wanted().project);
  const gate = $derived(wanted().gate);

  function add(part: Api['GateDryRun']) {
    const next = { ...result, site: part.site, hasGate: result.hasGate || !!part.gates.length };
    const listed = part.images.filter(
      ({ outcome }) => ++next[outcome === 'refused' ? 'refused' : 'warned'] <= MOST_LISTED,
    );
    next.checked += part.checked;
    next.unavailable += part.unavailable;
    result = { ...next, images: [...result.images, ...listed] };
  }

  async function run(only: string | undefined, gate: string | undefined, site: string, signal: AbortSignal) {
    const projects = only ? [{ name: only }] : await allPages((query) => api.GET('/projects', { params: { query } }));
    for (const { name } of projects) {
      let after: string | undefined;
      do {
        const params = { path: { project_name: name }, query: { gate, after } };
        const part = await body(
          api.GET('/mesh/projects/{project_name}/dry-run', { params, signal, ...at(site) }),
        ).catch((error) => (site && error.status === 404 ? undefined : Promise.reject(error)));
        signal.throwIfAborted();
        if (part) add(part);
        else result = { ...result, absent: result.absent + 1 };
        after = part?.next ?? undefined;
      } while (after);
    }
  }

  $effect(() => {
    void round;
    const stop = new AbortController();
    const end = (failure: string) => stop.signal.aborted || (result = { ...result, isRunning: false, failure });
    result = begun();
    run(project, gate, site, stop.signal).then(
      () => end(''),
      (error) => end(messageOf(error)),
    );
    return () => stop.abort();
  });

  return {
    get result() {
      return result;
    },
    again: () => round++,
  };
}

export type DryRun = ReturnType<typeof dryRun>;
