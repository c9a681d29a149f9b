// Tells the node that a person uses the page, which alone keeps a session open.
import { noteUse } from '@/api/client';

const EVENTS = ['keydown', 'pointerdown', 'pointermove', 'wheel'];
/** Well below the shortest timeout of a session, which is one minute. */
const REPORT_MS = 15_000;

/** Calls `report`, which must send a request, at most every `REPORT_MS`. Returns the function that ends the watch. */
export function watchActivity(report: () => void): () => void {
  let reported = performance.now();
  const watch = new AbortController();
  function onActivity() {
    noteUse();
    if (performance.now() - reported < REPORT_MS) return;
    reported = performance.now();
    report();
  }
  for (const event of EVENTS)
    addEventListener(event, onActivity, { capture: true, passive: true, signal: watch.signal });
  return () => watch.abort();
}
