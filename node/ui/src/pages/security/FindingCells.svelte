<!-- The cells of a finding that all lists have: what, how bad, where, and the fix. -->
<script lang="ts">
  import { count } from '@/frame/format';
  import common from '@text/frame';
  import t from '@text/security';
  import { text } from '../images/json';
  import SeverityBadge from './SeverityBadge.svelte';
  import type { Finding } from './scans';

  let { finding }: { finding: Finding } = $props();
</script>

<td>
  <span class="id">{finding.id || common.none}</span>
  {#if finding.description}<div class="muted small">{text(finding.description, 160)}</div>{/if}
</td>
<td>
  <span class="nowrap">
    <SeverityBadge word={finding.severity} />
    {#if finding.score}<span class="muted small" title={t.findings.score}>{count(finding.score)}</span>{/if}
  </span>
</td>
<td>{finding.package} <code class="muted">{finding.version}</code></td>
<td>
  {#if finding.fix}<code>{finding.fix}</code>{:else}<span class="muted nowrap">{t.findings.noFix}</span>{/if}
</td>

<style>
  @media (min-width: 40.01rem) {
    .id {
      white-space: nowrap;
    }
    code {
      display: inline-block;
      overflow-wrap: normal;
    }
  }
</style>
