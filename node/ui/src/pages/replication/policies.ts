// Requests and small tables that the pages about replication policies share.
import { api, body, type Api } from '@/api/client';
import { shortDigest } from '@/frame/format';
import type { Freshness } from '@/frame/resource.svelte';
import { link } from '@/frame/router.svelte';
import type { Tone } from '@/parts';
import { REPLICATION_TONES } from '../mesh/sites';

type SiteProgress = Api['PolicyAtSite'];

/** The colour of the node's verdict on a site. */
export const toneOf = ({ standing }: SiteProgress) => REPLICATION_TONES[standing ?? 'unknown'];

/** The worst come first. */
export const byStanding = (one: SiteProgress, other: SiteProgress) => rank(one) - rank(other);
const rank = ({ standing }: SiteProgress) => Object.keys(REPLICATION_TONES).indexOf(standing ?? 'unknown');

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
