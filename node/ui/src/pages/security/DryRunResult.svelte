<!-- What a dry run has found so far. -->
<script lang="ts">
  import { shortDigest } from '@/frame/format';
  import { artifactLink } from '@/frame/links';
  import { LocalTable, Notice, Status, Time } from '@/parts';
  import common from '@text/frame';
  import words from '@text/security';
  import type { DryRun } from './dryRun.svelte';
  import { asSentence, OUTCOME_TONES } from './security';

  let { run }: { run: DryRun } = $props();

  const t = words.dryRun;
  const { site, hasGate, checked, unavailable, refused, warned, absent, images, isRunning, failure } = $derived(
    run.result,
  );
</script>

<div role="status" aria-busy={isRunning} data-failed={failure ? '' : undefined}>
  {#if isRunning}
    <Notice tone="info">{t.running(checked)}</Notice>
  {:else}
    <Notice tone={failure || refused ? 'error' : warned || unavailable || !hasGate ? 'warning' : 'good'}>
      {#if failure}
        {t.failed(failure)}
      {:else if hasGate}
        <strong>{refused ? t.refuses(site, refused, checked) : t.passes(site, checked)}</strong>
        {#if warned}{t.warns(warned)}{/if}
      {:else if !absent || site}
        {t.noGate}
      {/if}
      {#if unavailable}{t.unavailable(unavailable)}{/if}
      {#if absent}{t.absent(absent)}{/if}
      {#if refused + warned > images.length}{t.cut(images.length)}{/if}
      {#snippet action()}<button type="button" class="small" onclick={run.again}>{t.again}</button>{/snippet}
    </Notice>
  {/if}
</div>
{#if images.length}
  <LocalTable
    label={t.title}
    name="run"
    sort="outcome"
    columns={[words.image, t.outcome, t.why, t.pulled]}
    rows={images}
    sortBy={{ outcome: ({ outcome }) => outcome }}
  >
    {#snippet row({ repository, digest, tags, outcome, objections, pulled })}
      <td>
        <a href={artifactLink(repository, digest)}>
          {repository}{tags.length ? `:${tags[0]}` : `@${shortDigest(digest)}`}
        </a>
        {#if tags.length > 1}<div class="muted small">{tags.slice(1).join(', ')}</div>{/if}
      </td>
      <td><Status tone={OUTCOME_TONES[outcome]}>{words.outcomes[outcome]}</Status></td>
      <td>
        {#each new Set(objections.map(({ message }) => message)) as message (message)}
          <div>{asSentence(message)}</div>
        {/each}
      </td>
      <td><Time at={pulled} otherwise={common.never} /></td>
    {/snippet}
    {#snippet empty()}{/snippet}
  </LocalTable>
{/if}
