// The typed client of the node's API. A refusal is thrown as an ApiError.
import createClient from 'openapi-fetch';
import t from '@text/frame';
import type { components, paths } from './schema';

/** The types of the API, by their names in its OpenAPI document. */
export type Api = components['schemas'];

export const BASE = '/api/v2.0';
const CSRF = 'X-Harbor-CSRF-Token';

export class ApiError extends Error {
  /** `status` is 0 if no answer came. */
  constructor(
    readonly status: number,
    message: string,
    readonly code?: string,
  ) {
    super(message);
  }
}

/** What the frame wants to know of all requests. */
export const observers = {
  changed: () => {},
  unauthorized: () => {},
  /** A change was saved with a warning. */
  warned: (_text: string) => {},
};

let csrfToken = '';
/** Whether a person has done something that no request has reported. Loading the page is such an act. */
let hasUnreportedUse = true;

/** Lets the next request keep the session open. Polls and reloads by themselves do not. */
export function noteUse() {
  hasUnreportedUse = true;
}

/** Sends a request with the headers that the node expects of the console. */
export async function send(request: Request): Promise<Response> {
  const changes = !['GET', 'HEAD'].includes(request.method);
  request.headers.set('X-Requested-With', 'portolan-console');
  // Harbor's routes would escape a description.
  if (!changes) request.headers.set('Prefer', 'text=plain');
  // A project may be called "2024".
  if (!request.headers.has('X-Is-Resource-Name')) request.headers.set('X-Is-Resource-Name', 'true');
  if (changes) request.headers.set(CSRF, csrfToken);
  else if (!hasUnreportedUse) request.headers.set('Portolan-Background', 'true');
  hasUnreportedUse = false;
  const response = await fetch(request).catch(() => {
    throw new ApiError(0, changes ? t.noAnswerToChange : t.noAnswer);
  });
  csrfToken = response.headers.get(CSRF) ?? csrfToken;
  if (response.status === 401) observers.unauthorized();
  if (!response.ok) throw await refusal(response);
  if (changes) observers.changed();
  const warning = warningOf(response);
  if (changes && warning) observers.warned(warning);
  return response;
}

/** The text by which the node says what a successful request left undone. */
export function warningOf(response: Response): string | undefined {
  return /^299 - "(.+)"$/.exec(response.headers.get('Warning') ?? '')?.[1];
}

async function refusal(response: Response): Promise<ApiError> {
  const answer = await response.json().catch(() => undefined);
  const { message, code } = answer?.errors?.[0] ?? {};
  return new ApiError(response.status, typeof message === 'string' ? message : t.status(response.status), code);
}

/** Puts values into the variables of a path. The slashes of a repository are encoded twice, as in Harbor. */
export function fillPath(path: string, values: Record<string, unknown>): string {
  return path.replace(/\{(\w+)\}/g, (_, name: string) => {
    const value = encodeURIComponent(String(values[name]));
    return name === 'repository_name' ? encodeURIComponent(value) : value;
  });
}

export const api = createClient<paths>({ baseUrl: BASE, fetch: send, pathSerializer: fillPath });

type Answer<T> = Promise<{ data?: T; response: Response }>;

export async function body<T>(answer: Answer<T>): Promise<T> {
  return (await answer).data as T;
}

export interface Paged<T> {
  items: T[];
  total: number;
}

/** One page of a list, with the length of the whole list. */
export async function paged<T>(answer: Answer<T[]>): Promise<Paged<T>> {
  const { data, response } = await answer;
  const items = data ?? [];
  return { items, total: Number(response.headers.get('X-Total-Count') ?? items.length) };
}

/** A whole list, up to its first 10,000 items. */
export async function allPages<T>(load: (query: { page: number; page_size: number }) => Answer<T[]>): Promise<T[]> {
  const all: T[] = [];
  for (let page = 1; page <= 100; page++) {
    const { items, total } = await paged(load({ page, page_size: 100 }));
    all.push(...items);
    if (all.length >= total || !items.length) break;
  }
  return all;
}

/** Options that send a request through the mesh to the named site. Without a name this site answers. */
export function at(site: string | null | undefined): { headers: Record<string, string> } {
  return { headers: site ? { 'Portolan-Site': site } : {} };
}

/** The path variables of a repository, from its full name. */
export function repositoryPath(name: string) {
  const slash = name.indexOf('/');
  return { project_name: name.slice(0, slash), repository_name: name.slice(slash + 1) };
}

/** A term of `q` that looks for `text` in a property. The node decodes it twice. A term can't hold a comma, so text with one matches nothing. */
export function containing(property: string, text: string): string | undefined {
  const part = text.trim().replaceAll(',', '\ufffd');
  return part ? `${property}=~${encodeURIComponent(part)}` : undefined;
}
