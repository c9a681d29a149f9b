// Learns from the node what has changed: by server-sent events, and by polling while those do not get through.
import { api, BASE, body, type Api } from '@/api/client';

type Changes = Api['ChangeHints'];
export type Topic = Changes['topics'][number];
type Listener = (changes: Pick<Changes, 'topics' | 'projects'>) => void;

/** The node sends its first event at once, and then one every ten seconds. */
const FIRST_EVENT_MS = 3_000;
const SILENCE_MS = 25_000;
const POLL_MS = 2_000;
const POLLS_BEFORE_STREAM = 15;

class Live {
  state = $state<'connecting' | 'streaming' | 'polling' | 'unreachable'>('connecting');
  /** When the node was last heard from, by the browser's clock. */
  heard = $state(Date.now());
  /** The address that the node announced before it stopped, as after `portolan init`. */
  movedTo = $state<string>();
  /** Whether the page has suggested a command that moves the node. A hidden tab then goes on listening. */
  expectsMove = $state(false);
  #listeners = new Set<Listener>();
  #lastId: string | undefined;
  #stream: EventSource | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;
  /** Counts stops, so that a poll under way notices that it is outdated. */
  #run = 0;

  /** Returns the function that ends the subscription. */
  subscribe(listener: Listener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  reloadAll() {
    this.#tell({ topics: ['all'], projects: [] });
  }

  start() {
    this.stop();
    const after = this.#lastId ? `?${new URLSearchParams({ after: this.#lastId })}` : '';
    let hasWorked = false;
    const fallBack = () => {
      this.stop();
      // The node ends a working stream when the caller's rights change.
      void this.#poll(hasWorked ? 1 : POLLS_BEFORE_STREAM);
    };
    this.#stream = new EventSource(`${BASE}/mesh/events${after}`);
    this.#stream.onerror = fallBack;
    this.#stream.addEventListener('moved', (event) => {
      const { url } = JSON.parse(event.data);
      if (/^https?:\/\//.test(url)) this.movedTo = url;
    });
    this.#stream.onmessage = (event) => {
      hasWorked = true;
      // The node still answers here, as through a proxy.
      this.movedTo = undefined;
      clearTimeout(this.#timer);
      this.#timer = setTimeout(fallBack, SILENCE_MS);
      this.#receive({ ...JSON.parse(event.data), id: event.lastEventId }, 'streaming');
    };
    this.#timer = setTimeout(fallBack, FIRST_EVENT_MS);
  }

  stop() {
    this.#run++;
    this.#stream?.close();
    clearTimeout(this.#timer);
  }

  async #poll(left: number) {
    const run = this.#run;
    const options = { params: { query: { after: this.#lastId } }, signal: AbortSignal.timeout(10_000) };
    const changes = await body(api.GET('/mesh/changes', options)).catch((error) => error as { status: number });
    if (run !== this.#run) return;
    const wasUnreachable = this.state === 'unreachable';
    if ('topics' in changes) this.#receive(changes, 'polling');
    // A proxy answers 502 to 504 for a node that is down.
    else if (!changes.status || changes.status >= 502) this.state = 'unreachable';
    if (this.state !== 'unreachable' && (wasUnreachable || left <= 0)) this.start();
    else this.#timer = setTimeout(() => this.#poll(left - 1), POLL_MS);
  }

  #receive(changes: Changes, state: 'streaming' | 'polling') {
    // Without an earlier id, something may have changed between loading a page and this answer.
    const mayHaveMissed = this.state === 'unreachable' || this.#lastId === undefined;
    this.#lastId = changes.id;
    this.state = state;
    this.heard = Date.now();
    if (mayHaveMissed) this.reloadAll();
    else if (changes.topics.length) this.#tell(changes);
  }

  #tell(changes: Parameters<Listener>[0]) {
    for (const listener of [...this.#listeners]) listener(changes);
  }
}

export const live = new Live();
