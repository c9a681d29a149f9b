<!-- The numbers of findings, the worst first. Past `most` severities, the rest is one number. -->
<script lang="ts">
  import { count } from '@/frame/format';
  import { Badge } from '@/parts';
  import t from '@text/security';
  import { SEVERITIES, SEVERITY_TONES, severityOf } from './security';

  interface Props {
    counts: Record<string, number>;
    /** The reasons for which parts were not judged. With any, it is not called clean. */
    gaps?: string[];
    most?: number;
  }
  let { counts, gaps = [], most = SEVERITIES.length }: Props = $props();

  const found = $derived(
    Object.entries(counts)
      .map(([word, number]) => ({ severity: severityOf(word), number }))
      .filter(({ number }) => number > 0)
      .sort((one, other) => SEVERITIES.indexOf(one.severity) - SEVERITIES.indexOf(other.severity)),
  );
  const rest = $derived(found.slice(most).reduce((sum, { number }) => sum + number, 0));
</script>

<span class="row tight">
  {#each found.slice(0, most) as { severity, number }, index (index)}
    <Badge tone={SEVERITY_TONES[severity]}>
      <span class="nowrap">{t.scan.counted(count(number), t.severities[severity])}</span>
    </Badge>
  {:else}
    {#if !gaps.length}<Badge tone="good">{t.scan.clean}</Badge>{/if}
  {/each}
  {#if rest}<span class="muted small" title={t.scan.othersTitle(rest)}>{t.scan.others(rest)}</span>{/if}
  {#if gaps.length}
    <Badge tone="warning"><span class="nowrap" title={gaps.join('\n')}>{t.scan.notJudged}</span></Badge>
  {/if}
</span>
