<!-- The sites whose images in use are unknown. A mesh without any reports shows nothing. -->
<script lang="ts">
  import { someOf } from '@/frame/format';
  import { Notice } from '@/parts';
  import t from '@text/inUse';
  import type { Usage } from './usage';

  let { usage }: { usage: Usage } = $props();
</script>

{#if usage.error}
  <Notice tone="warning">{t.failed}</Notice>
{:else if usage.data?.reporting}
  {#if usage.data.unknown.length}<Notice tone="warning">{t.unknownAt(someOf(usage.data.unknown))}</Notice>{/if}
  {#if usage.data.without_reports.length}
    <p class="muted small">{t.withoutReports(someOf(usage.data.without_reports))}</p>
  {/if}
{/if}
