<!-- The numbers of findings, the worst first. Past `most` severities, the rest is one number. -->
<script lang="ts">
  import { count } from '@/frame/format';
  import { Badge } from '@/parts';
  import t from '@text/security';
  import { SEVERITIES, SEVERITY_TONES, severityOf } from './security';

  let { counts, most = SEVERITIES.length }: { counts: Record<string, number>; most?: number } = $props();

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
    <Badge tone="good">{t.scan.clean}</Badge>
  {/each}
  {#if rest}<span class="muted small" title={t.scan.othersTitle(rest)}>{t.scan.others(rest)}</span>{/if}
</span>
