<!-- Whether this site serves an artifact, and why not. With `brief` only a refusal or a warning is told, in one line. -->
<script lang="ts">
  import { repositoryPath, type Api } from '@/api/client';
  import { shortDigest } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { changedLink, link } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Badge, Card, Load, Notice, Status } from '@/parts';
  import words from '@text/security';
  import type { Place } from '../images/image';
  import { entry } from '../images/json';
  import ExceptionDialog from './ExceptionDialog.svelte';
  import { asSentence, DECISIONS, loadAdmission, OUTCOME_TONES } from './security';

  let { place, digest, brief }: { place: Place; digest: string; brief: boolean } = $props();

  const t = words.admission;
  const LIFTED_BY = {
    vulnerable: 'finding',
    grace: 'finding',
    unsigned: 'unsigned',
    unscanned: 'unscanned',
    unjudged: 'unscanned',
    outdated: 'unscanned',
  };
  const repository = $derived(place.repository);
  const path = $derived(repositoryPath(repository));
  const found = resource(() => loadAdmission(repository, digest), DECISIONS);
  let draft = $state<Api['ExceptionReq']>();

  function sentence({ outcome, gates, excepted }: Api['ImageAdmission']) {
    const site = session.info?.site || t.here;
    if (outcome !== 'allowed') return t[outcome](site);
    if (excepted?.length) return t.excepted(site, [...new Set(excepted.map(({ gate }) => gate))]);
    return gates.length ? t.passes(site, gates) : t.ungated(site);
  }

  /** The exception that lifts an objection, if there is one and the user may make it. */
  function exceptionFor({ rule: broken, cve, floor }: Api['PullObjection']): Api['ExceptionReq'] | undefined {
    const rule = entry(LIFTED_BY, broken);
    if (!rule || (rule === 'finding' && !cve) || !place.may('metadata', 'create') || (floor && !session.isAdmin))
      return;
    const name = `${(cve ?? rule).replace(/[^\w.-]/g, '-').slice(0, 50)}-${shortDigest(digest)}`;
    return { name, rule, cve: cve ?? '', repository: path.repository_name, digest, floor };
  }
</script>

{#if brief}
  {#if found.data && found.data.outcome !== 'allowed'}
    <Notice tone={OUTCOME_TONES[found.data.outcome]}>
      {sentence(found.data)}
      {#snippet action()}<a class="button small" href={changedLink({ tab: '' })}>{t.why}</a>{/snippet}
    </Notice>
  {/if}
{:else}
  <Load from={found}>
    {#snippet children(admission)}
      {#if admission?.objections.length}
        <Card title={t.title} lead={admission.gates.length ? t.pushers : undefined}>
          <Notice tone={OUTCOME_TONES[admission.outcome]}><strong>{sentence(admission)}</strong></Notice>
          <ul>
            {#each admission.objections as objection, index (index)}
              {const { gate, floor, outcome, message, advice } = $derived(objection)}
              {const exception = $derived(exceptionFor(objection))}
              <li>
                <div class="what">
                  <Status tone={OUTCOME_TONES[outcome]} wraps>
                    <strong>{asSentence(message)}</strong>
                    {#if gate}<Badge>{floor ? t.floor(gate) : t.gate(gate)}</Badge>{/if}
                  </Status>
                  <p class="muted">{asSentence(advice)}</p>
                </div>
                {#if exception}
                  <button class="small" aria-label={t.exceptNamed(message)} onclick={() => (draft = exception)}>
                    {t.except}
                  </button>
                {:else if objection.rule === 'denied' && session.isAdmin}
                  <a class="button small" href={link('/security', { tab: 'denied' })}>{t.denials}</a>
                {/if}
              </li>
            {/each}
          </ul>
        </Card>
      {:else if admission}
        <Notice tone={admission.excepted?.length ? 'info' : admission.gates.length ? 'good' : 'neutral'}>
          {sentence(admission)}
        </Notice>
      {/if}
      {#each admission?.excepted ?? [] as { gate, message }, index (index)}
        <div class="muted">{t.lifted(gate, message)}</div>
      {/each}
    {/snippet}
  </Load>
{/if}

{#if draft}<ExceptionDialog project={path.project_name} given={draft} onclose={() => (draft = undefined)} />{/if}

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
  }
  li + li {
    margin-top: 0.75rem;
    padding-top: 0.75rem;
    border-top: 1px solid var(--line);
  }
  .what {
    flex: 1 1 24rem;
    min-width: 0;
  }
  .what strong {
    margin-right: 0.25rem;
  }
  p,
  .what + * {
    margin-left: 1.55rem;
  }
  p {
    max-width: 52rem;
    overflow-wrap: anywhere;
  }
</style>
