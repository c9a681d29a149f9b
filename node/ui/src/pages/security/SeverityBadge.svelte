<!-- The severity of a finding, from a scanner's word. -->
<script lang="ts">
  import { Badge } from '@/parts';
  import t from '@text/security';
  import { SEVERITY_TONES, severityOf } from './security';

  let { word }: { word: string } = $props();
  const severity = $derived(severityOf(word));
</script>

<Badge tone={SEVERITY_TONES[severity]}>{t.severities[severity]}</Badge>
