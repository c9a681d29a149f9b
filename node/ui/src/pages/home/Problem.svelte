<!-- The cause of one problem, the node's advice, and its actions. -->
<script lang="ts">
  import { api, type Api } from '@/api/client';
  import { attempt } from '@/frame/feedback.svelte';
  import { dayAndTime } from '@/frame/format';
  import { siteLink } from '@/frame/links';
  import { link } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Command, Prose } from '@/parts';
  import t from '@text/problems';
  import { reopen } from './AcknowledgeDialog.svelte';

  interface Props {
    problem: Api['MeshProblem'];
    /** The site whose page this is. */
    onPageOf?: string;
    onacknowledge: () => void;
    onclosesite: () => void;
  }
  let { problem, onPageOf, onacknowledge, onclosesite }: Props = $props();

  const places: Partial<Record<Api['ProblemKind'], [label: string, href: string]>> = {
    conflicts: [t.places.conflicts, link('/conflicts')],
    pending_joins: [t.places.joining, link('/mesh', { tab: 'joining' })],
    unseen_pushes: [t.places.deleted, link('/deleted')],
    replication: [t.places.replication, link('/replication')],
    job_failed: [t.places.jobs, link('/jobs')],
    scanner_database: [t.places.scanners, link('/security', { tab: 'scanners' })],
    directory: [t.places.identity, link('/identity')],
    upstream_unhealthy: [t.places.upstreams, link('/upstreams')],
    upstream_limited: [t.places.upstreams, link('/upstreams')],
  };

  function placeOf({ kind, site, subject }: Api['MeshProblem']) {
    if (site && (kind === 'images_in_use' || kind === 'stale_image_set'))
      return [t.places.inUse, siteLink(site, { tab: 'use' })];
    const sitePage = site && site !== onPageOf ? [site, siteLink(site)] : undefined;
    if (!session.isAdmin) return kind === 'replication' ? places[kind] : sitePage;
    if (['disk', 'damage', 'cluster', 'database', 'bucket', 'history', 'unsafe_setting'].includes(kind))
      return [t.places.storage, link('/storage', { site })];
    // Enrolment keys and exceptions are described in words.
    if (kind === 'credential_expiry' && /^(enrolment key|the) /.test(subject ?? '')) return undefined;
    // An access key is named USER/KEY.
    if (kind === 'credential_expiry')
      return subject?.includes('/') ? [t.places.users, link('/users')] : [t.places.robots, link('/robots')];
    if (kind === 'root_key' || kind === 'root_key_needed') return undefined;
    return places[kind] ?? sitePage;
  }

  const place = $derived(placeOf(problem));
  const { acknowledged } = $derived(problem);
  const undo = () => attempt(() => api.POST('/mesh/problems/unacknowledge', { body: { problems: [problem.id!] } }));
</script>

{#if problem.cause}<p><span class="muted">{t.cause}</span> <Prose text={problem.cause} /></p>{/if}
<p><span class="muted">{t.advice}</span> <Prose text={problem.advice} /></p>
{#if problem.command}<Command text={problem.command} />{/if}
{#if acknowledged}
  <p>
    <span class="muted">{t.by(acknowledged.site_closed, acknowledged.by, dayAndTime(acknowledged.until))}</span>
    {acknowledged.note}
  </p>
{/if}
<div class="row">
  {#if place}<a class="button small" href={place[1]}>{t.open(place[0])}</a>{/if}
  {#if session.isAdmin && session.info?.authority}
    {#if acknowledged?.site_closed}
      <button class="small" onclick={() => reopen([problem.site!])}>{t.reopen}</button>
    {:else if acknowledged}
      <button class="small" onclick={undo}>{t.unacknowledge}</button>
    {:else}
      <button class="small" onclick={onacknowledge}>{t.acknowledge}</button>
      {#if problem.kind === 'site_away' && problem.site && !onPageOf}<button class="small" onclick={onclosesite}>
          {t.close}
        </button>{/if}
    {/if}
  {/if}
</div>
