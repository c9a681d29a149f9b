// The address in the browser's bar, as state. Every view has one.

export const ROOT = '/ui';

/** What the query of an address may be given. Empty values are left out. */
export type Query = Record<string, string | number | null | undefined>;

let url = $state(new URL(location.href));

export const address = {
  /** The path below the console's root, such as `/mesh`. */
  get path() {
    return url.pathname.slice(ROOT.length).replace(/\/$/, '') || '/';
  },
  /** A value of the query, or the empty text. */
  value(name: string): string {
    return url.searchParams.get(name) ?? '';
  },
};

function withQuery(path: string, search: URLSearchParams, query: Query): string {
  for (const [name, value] of Object.entries(query)) {
    if (value === '' || value === null || value === undefined) search.delete(name);
    else search.set(name, String(value));
  }
  return search.size ? `${path}?${search}` : path;
}

/** The address of a page. Names that may hold any character belong in the query. */
export function link(path: string, query: Query = {}): string {
  return withQuery(ROOT + path.replace(/[?#%\\]/g, encodeURIComponent), new URLSearchParams(), query);
}

/** The current address with some values of its query changed. */
export function changedLink(query: Query): string {
  return withQuery(url.pathname, new URLSearchParams(url.search), query);
}

/** Opens an address of the console. Any other address leads to the home page. */
export function go(wanted: string, { replace = false } = {}) {
  const next = URL.canParse(wanted, url) ? new URL(wanted, url) : undefined;
  const href =
    next?.origin === url.origin && `${next.pathname}/`.startsWith(`${ROOT}/`)
      ? next.pathname + next.search
      : `${ROOT}/`;
  history[replace || href === url.pathname + url.search ? 'replaceState' : 'pushState'](null, '', href);
  url = new URL(location.href);
}

/** Changes values of the query without a new entry in the browser's history. */
export function setQuery(query: Query) {
  go(changedLink(query), { replace: true });
}

addEventListener('popstate', () => (url = new URL(location.href)));

addEventListener('click', (event) => {
  const anchor = event.target instanceof Element ? event.target.closest('a') : null;
  const href = anchor?.getAttribute('href');
  const isPlain = !(event.defaultPrevented || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey);
  if (isPlain && href?.startsWith(`${ROOT}/`)) {
    event.preventDefault();
    go(href);
  }
});
