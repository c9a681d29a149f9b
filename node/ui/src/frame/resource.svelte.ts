// Data of a page, which loads itself again when it may have changed.
import { untrack } from 'svelte';
import { ApiError } from '@/api/client';
import { live, type Topic } from './live.svelte';
import { address } from './router.svelte';

export interface Resource<T> {
  /** The last answer. It stays while a newer one loads, and while the node is unreachable. */
  readonly data: T | undefined;
  readonly error: ApiError | undefined;
  /** When `data` came, by the browser's clock. */
  readonly loaded: number;
  reload(): void;
}

export interface Freshness {
  /** Changes of these topics cause a reload. So does every change made in this console. */
  topics?: Topic[];
  /** Also reload after so many milliseconds: for figures that change without an event, and for other sites. */
  every?: number | (() => number);
  /** Never reload by itself: for content that is named by its digest. */
  immutable?: boolean;
}

/** Loads at once, and again when state changes that `load` reads before its first `await`. Call it in a component. */
export function resource<T>(load: () => Promise<T>, freshness: Freshness = {}): Resource<T> {
  const { topics = [], every, immutable } = freshness;
  let data = $state.raw<T>();
  let error = $state.raw<ApiError>();
  let loaded = $state(0);
  let reload = () => {};
  let site: string | undefined;

  $effect(() => {
    // Another page of a list may stay until the next one has come. What another site said must not.
    const named = untrack(() => address.value('site'));
    if (named !== site) [site, data, error] = [named, undefined, undefined];
    let hasAnswered = false;
    let isCurrent = true;
    let isLoading = false;
    let isOutdated = false;
    let timer: ReturnType<typeof setTimeout> | undefined;

    async function run() {
      clearTimeout(timer);
      isLoading = true;
      isOutdated = false;
      const began = performance.now();
      const [outcome] = await Promise.allSettled([load()]);
      if (!isCurrent) return;
      if (outcome.status === 'fulfilled')
        [data, error, loaded, hasAnswered] = [outcome.value, undefined, Date.now(), true];
      else {
        error = outcome.reason instanceof ApiError ? outcome.reason : new ApiError(0, String(outcome.reason));
        if (!isPassing(error) || !hasAnswered) data = undefined;
      }
      // A busy mesh must not keep a costly list running all the time.
      await new Promise((rested) => setTimeout(rested, Math.min(performance.now() - began, 5_000)));
      if (!isCurrent) return;
      isLoading = false;
      const pause = error && isPassing(error) ? 5_000 : typeof every === 'function' ? every() : every;
      if (isOutdated) reload();
      else if (pause) timer = setTimeout(() => document.hidden || reload(), pause);
    }

    reload = () => {
      if (isLoading) isOutdated = true;
      else void untrack(run);
    };
    void run();
    const unsubscribe = live.subscribe((changes) => {
      if (!immutable && changes.topics.some((topic) => topic === 'all' || topics.includes(topic))) reload();
    });
    return () => {
      isCurrent = false;
      clearTimeout(timer);
      unsubscribe();
    };
  });

  return {
    get data() {
      return data;
    },
    get error() {
      return error;
    },
    get loaded() {
      return loaded;
    },
    reload: () => reload(),
  };
}

/** Whether the same request may succeed later. */
function isPassing({ status }: ApiError): boolean {
  return status === 0 || status === 429 || status >= 500;
}
