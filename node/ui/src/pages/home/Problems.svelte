<!-- What is wrong, where, since when, why, and what to do. The node decides all of that. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { siteLink } from '@/frame/links';
  import { link } from '@/frame/router.svelte';
  import { Badge, Card, Command, Notice, Status, Time } from '@/parts';
  import t from '@text/home';

  interface Props {
    problems: Api['MeshProblem'][];
    /** How many the node left out. */
    more?: number;
    /** The site whose page this is. */
    onPageOf?: string;
  }
  let { problems, more = 0, onPageOf }: Props = $props();

  const FIRST = 5;
  const tones = { error: 'error', warning: 'warning', notice: 'info' } as const;
  let showsAll = $state(false);

  const places: Partial<Record<Api['ProblemKind'], [label: string, href: string]>> = {
    conflicts: [t.places.conflicts, link('/conflicts')],
    pending_joins: [t.places.joining, link('/mesh', { tab: 'joining' })],
    unseen_pushes: [t.places.deleted, link('/deleted')],
    replication: [t.places.replication, link('/replication', { tab: 'lagging' })],
    job_failed: [t.places.jobs, link('/jobs')],
    upstream_unhealthy: [t.places.upstreams, link('/upstreams')],
    upstream_limited: [t.places.upstreams, link('/upstreams')],
  };

  function placeOf({ kind, site }: Api['MeshProblem']) {
    if (kind === 'disk' || kind === 'damage') return [t.places.storage, link('/storage', { site })];
    if (kind === 'root_key') return undefined;
    return places[kind] ?? (site && site !== onPageOf ? [site, siteLink(site)] : undefined);
  }
</script>

{#if problems.length}
  <Card title={t.attention(problems.length + more)}>
    <ul>
      {#each showsAll ? problems : problems.slice(0, FIRST) as problem, index (index)}
        {const place = $derived(placeOf(problem))}
        <li>
          <div class="what">
            <Status tone={tones[problem.severity]} wraps>
              <strong>{problem.summary}</strong>
              <Badge tone={tones[problem.severity]}>{t.severities[problem.severity]}</Badge>
              {#if problem.since}<span class="muted small">{t.since} <Time at={problem.since} /></span>{/if}
            </Status>
            <div class="stack detail">
              {#if problem.cause}<p><span class="muted">{t.why}</span> {problem.cause}</p>{/if}
              <p><span class="muted">{t.next}</span> {problem.advice}</p>
              {#if problem.command}<Command text={problem.command} />{/if}
            </div>
          </div>
          {#if place}<a class="button small" href={place[1]}>{t.open(place[0])}</a>{/if}
        </li>
      {/each}
    </ul>
    {#if problems.length > FIRST && !showsAll}
      <div><button onclick={() => (showsAll = true)}>{t.showAll(problems.length)}</button></div>
    {:else if more}
      <p class="muted">{t.leftOut(more)}</p>
    {/if}
  </Card>
{:else}
  <Notice tone="good">{t.allWell}</Notice>
{/if}

<style>
  ul {
    padding: 0;
    list-style: none;
  }
  li {
    display: flex;
    flex-wrap: wrap;
    align-items: start;
    gap: 0.5rem 0;
    padding: 0.75rem 0;
    border-top: 1px solid var(--line);
  }
  li:last-child {
    padding-bottom: 0;
  }
  .what {
    flex: 1 1 24rem;
    min-width: 0;
  }
  .what strong {
    margin-right: 0.25rem;
  }
  li > a {
    margin-left: 1.55rem;
  }
  .detail {
    max-width: 52rem;
    gap: 0.25rem;
    padding: 0.25rem 0 0 1.55rem;
    overflow-wrap: anywhere;
  }
</style>
