// Requests and small tables that the pages about replication policies share.
import { api, body, type Api } from '@/api/client';
import { shortDigest } from '@/frame/format';
import type { Freshness } from '@/frame/resource.svelte';
import { link } from '@/frame/router.svelte';
import type { Tone } from '@/parts';

type State = Api['ReplicationState'];

/** The worst first. */
export const STATE_TONES = {
  failing: 'error',
  no_source: 'error',
  disk_full: 'error',
  unreadable: 'error',
  budget_used: 'warning',
  no_platform: 'warning',
  refused: 'warning',
  stopped: 'warning',
  old_version: 'warning',
  away: 'warning',
  silent: 'warning',
  copying: 'info',
  queued: 'info',
  waiting_for_region: 'info',
  waiting_for_window: 'info',
  waiting_for_schedule: 'info',
  catching_up: 'info',
  not_asked: 'neutral',
  disabled: 'neutral',
  complete: 'good',
} as const satisfies Record<State, Tone>;

/** The place of a state in that order. */
export const badness = (state: State = 'silent') => Object.keys(STATE_TONES).indexOf(state);

/** Whether the site told its figures just now. */
export const hasAnswered = ({ state = 'silent' }: Api['PolicyAtSite']) =>
  !['away', 'silent', 'old_version', 'not_asked'].includes(state);

export const hasFigures = (at: Api['PolicyAtSite']) => hasAnswered(at) || !!at.as_of;

/** Other sites make progress without an event here. */
export const PROGRESS: Freshness = { topics: ['replication', 'access'], every: 5_000 };

export const loadStatus = (query: { policy?: string; project?: string }) =>
  body(api.GET('/mesh/replication-status', { params: { query } }));

export const policyLink = (id: number) => link(`/replication/policies/${id}`);
export const policyPath = (id: number | string) => ({ path: { policy_id: String(id) } });

export const imageName = (repository: string, tag: string | null | undefined, digest: string) =>
  tag ? `${repository}:${tag}` : `${repository}@${shortDigest(digest)}`;

export const rulePath = (id: number | string) => ({ path: { id: String(id) } });
export const RUN_TONES = {
  Pending: 'neutral',
  InProgress: 'info',
  Succeed: 'good',
  Failed: 'error',
  Stopped: 'warning',
} as const satisfies Record<string, Tone>;
