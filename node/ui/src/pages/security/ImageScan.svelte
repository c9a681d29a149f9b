<!-- The verdict on one image, and the way to scan it. -->
<script lang="ts">
  import { attempt } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { Card, Load, Notice, Prose, Time } from '@/parts';
  import words from '@text/security';
  import type { Place } from '../images/image';
  import { watchUsage } from '../mesh/inUse/usage';
  import UsageGaps from '../mesh/inUse/UsageGaps.svelte';
  import ScanLog from './ScanLog.svelte';
  import { isUnderWay, loadScan, startScan, stopScan } from './scans';
  import { DECISIONS, ifAllowed } from './security';
  import SeverityCounts from './SeverityCounts.svelte';
  import VerdictFindings from './VerdictFindings.svelte';

  let { place, digest }: { place: Place; digest: string } = $props();

  const t = words.scan;
  const TONES = { Pending: 'info', Running: 'info', Error: 'error', Stopped: 'neutral' } as const;
  const repository = $derived(place.repository);
  const found = resource(async () => (await ifAllowed(loadScan(repository, digest))) ?? null, DECISIONS);
  const usage = watchUsage(() => repository.split('/')[0]);
  let showsLog = $state(false);
</script>

{#if found.data !== null}
  <Card title={t.title}>
    {#snippet actions()}
      {#if found.data?.report_id && found.data.status}
        <button onclick={() => (showsLog = true)}>{t.log}</button>
      {/if}
      {#if isUnderWay(found.data)}
        {#if place.may('scan', 'stop')}
          <button onclick={() => attempt(() => stopScan(repository, digest))}>{t.stop}</button>
        {/if}
      {:else if found.data && place.may('scan', 'create')}
        <button
          class={{ primary: !found.data.verdict }}
          onclick={() => attempt(() => startScan(repository, digest, 'vulnerability'))}
        >
          {found.data.verdict ? t.again : t.start}
        </button>
      {/if}
    {/snippet}
    <UsageGaps {usage} />
    <Load from={found}>
      {#snippet children(scan)}
        {#if scan?.status && scan.status !== 'Success'}
          <Notice tone={TONES[scan.status]}>
            {t.phaseTexts[scan.status]}
            <Prose text={scan.error ?? ''} />
            {#if Date.parse(scan.retry_time ?? '') > 0}
              <span class="muted">{t.retry} <Time at={scan.retry_time} /></span>
            {/if}
          </Notice>
        {/if}
        {#if scan?.verdict}
          {const verdict = $derived(scan.verdict)}
          {#each verdict.not_judged ?? [] as reason, index (index)}
            <Notice tone="warning">{t.notJudgedText(reason)}</Notice>
          {/each}
          <dl class="facts">
            <dt>{words.findings.title}</dt>
            <dd><SeverityCounts counts={verdict.findings ?? {}} gaps={verdict.not_judged} /></dd>
            <dt>{t.scanner}</dt>
            <dd>{verdict.scanner}</dd>
            <dt>{t.site}</dt>
            <dd>{verdict.site}</dd>
            <dt>{t.database}</dt>
            <dd><Time at={verdict.database} /></dd>
          </dl>
          <VerdictFindings {repository} {digest} {verdict} />
        {:else}
          <Notice tone="warning">{t.neverText}</Notice>
        {/if}
      {/snippet}
    </Load>
  </Card>
{/if}

{#if showsLog && found.data?.report_id}
  <ScanLog {repository} {digest} report={found.data.report_id} onclose={() => (showsLog = false)} />
{/if}
