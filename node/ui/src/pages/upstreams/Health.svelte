<!-- How an upstream answered last. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { duration } from '@/frame/format';
  import { Status } from '@/parts';
  import t from '@text/upstreams';

  let { usage }: { usage: Api['UpstreamUsage'] } = $props();
</script>

{#if usage.paused_seconds}
  <Status tone="error">{t.paused(duration(usage.paused_seconds))}</Status>
{:else if usage.healthy == null}
  <Status tone="neutral">{t.notAsked}</Status>
{:else}
  <Status tone={usage.healthy ? 'good' : 'error'}>{usage.healthy ? t.healthy : t.failing}</Status>
{/if}
{#if usage.checked_seconds_ago != null}
  <div class="muted small">{t.asOf(duration(usage.checked_seconds_ago))}</div>
{/if}
{#if usage.problem && !usage.healthy}<div class="muted small">{usage.problem}</div>{/if}
