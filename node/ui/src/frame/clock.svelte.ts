// The node's time, as state that ticks.
import { session } from './session.svelte';

let ticks = $state(0);
setInterval(() => ticks++, 5_000);

/** Milliseconds since 1970 by the node's clock, which a browser's may differ from. */
export function now(): number {
  void ticks;
  return Date.now() + session.clockOffset;
}
