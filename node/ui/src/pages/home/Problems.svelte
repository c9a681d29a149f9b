<!-- The problems that the node reports: one line for each kind, and one for all that are acknowledged. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { byName, count, someOf } from '@/frame/format';
  import { link, setQuery } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Badge, Card, Dialog, Status, Time } from '@/parts';
  import t from '@text/problems';
  import AcknowledgeDialog from './AcknowledgeDialog.svelte';
  import EndedProblems from './EndedProblems.svelte';
  import Fold from './Fold.svelte';
  import Problem from './Problem.svelte';

  /** With `site`, only the problems of that site are shown, unfolded. */
  let { found, site }: { found: Api['MeshProblems']; site?: string } = $props();

  const TONES = { error: 'error', warning: 'warning', notice: 'info' } as const;
  const groups = $derived(
    (found.groups ?? []).map((group) => ({
      ...group,
      open: group.count - group.acknowledged,
      members: found.problems
        .filter(({ kind, acknowledged }) => kind === group.kind && !acknowledged)
        .sort((a, b) => byName(a.severity, b.severity) || byName(a.summary, b.summary)),
    })),
  );
  const total = (key: 'open' | 'acknowledged') => groups.reduce((sum, group) => sum + group[key], 0);
  let asked = $state<{ sites?: string[]; problems?: string[]; summary?: string }>();
  let showsEnded = $state(false);

  function closeEnded() {
    setQuery({ 'ended-q': '', 'ended-page': '' });
    showsEnded = false;
  }
</script>

{#snippet lines(problems: Api['MeshProblem'][], all = problems.length)}
  {#each problems as problem (problem.id)}
    <Fold tone={problem.acknowledged ? 'neutral' : TONES[problem.severity]} open={!!site}>
      {#snippet line()}
        <span class="for-readers">{t.severities[problem.severity]}</span>
        {problem.summary}
        {#if problem.since}<span class="muted small nowrap">{t.since} <Time at={problem.since} /></span>{/if}
      {/snippet}
      <Problem
        {problem}
        onPageOf={site}
        onacknowledge={() => (asked = { problems: [problem.id!], summary: problem.summary })}
        onclosesite={() => (asked = { sites: [problem.site!] })}
      />
    </Fold>
  {/each}
  {#if all > problems.length}<li class="muted">{t.leftOut(all - problems.length)}</li>{/if}
{/snippet}

<Card title={t.title}>
  {#snippet actions()}
    {#if !site}<button class="small" onclick={() => (showsEnded = true)}>{t.history.title}</button>{/if}
  {/snippet}
  {#if !site && !total('open')}
    <Status tone={groups.length ? 'neutral' : 'good'} wraps>{groups.length ? t.allAcknowledged : t.none}</Status>
  {/if}
  <ul class="all" aria-label={t.title}>
    {#if site}
      {@render lines(found.problems.filter((problem) => problem.site === site))}
    {:else}
      {#each groups as { kind, title, severity, open, members, sites } (kind)}
        {#if open > 1}
          <Fold tone={TONES[severity]}>
            {#snippet line()}
              <span class="for-readers">{t.severities[severity]}</span>
              <strong>{title}</strong>
              <Badge tone={TONES[severity]}>{count(open)}</Badge>
              <span class="muted small names">
                {someOf(members.length < open ? sites : [...new Set(members.flatMap((it) => it.site ?? []))])}
              </span>
            {/snippet}
            <div class="row">
              {#if kind === 'site_away'}<a class="button small" href={link('/mesh', { state: 'offline' })}>
                  {t.open(t.places.sites)}
                </a>{/if}
              {#if session.isAdmin && session.info?.authority}
                {const problems = $derived(members.length < open ? [kind] : members.map(({ id }) => id!))}
                <button class="small" onclick={() => (asked = { problems, summary: title })}>
                  {t.acknowledgeAll(open)}
                </button>
              {/if}
            </div>
            <ul>{@render lines(members, open)}</ul>
          </Fold>
        {:else}
          {@render lines(members, open)}
        {/if}
      {/each}
      {#if total('acknowledged')}
        <Fold tone="neutral">
          {#snippet line()}<span class="muted">{t.acknowledged}</span>
            <Badge>{count(total('acknowledged'))}</Badge>{/snippet}
          <ul>
            {@render lines(
              found.problems.filter(({ acknowledged }) => acknowledged),
              total('acknowledged'),
            )}
          </ul>
        </Fold>
      {/if}
    {/if}
  </ul>
</Card>

{#if showsEnded}<Dialog title={t.history.title} wide onclose={closeEnded}><EndedProblems /></Dialog>{/if}
{#if asked}<AcknowledgeDialog {...asked} onclose={() => (asked = undefined)} />{/if}

<style>
  ul {
    padding: 0;
    list-style: none;
  }
  .all {
    margin-bottom: -0.6rem;
  }
  .names {
    display: block;
  }
</style>
