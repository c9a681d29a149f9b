<!-- What every page must say: the node is unreachable, the site is cut off, or nothing can be changed. -->
<script lang="ts">
  import { Notice } from '@/parts';
  import t from '@text/frame';
  import { clockTime, dateTime } from './format';
  import { live } from './live.svelte';
  import { session } from './session.svelte';

  const info = $derived(session.info);
  // In whole minutes, so that the text does not change with each answer.
  const cutOffSince = $derived(
    info?.cut_off_seconds == null ? undefined : Math.floor((info.now - info.cut_off_seconds * 1000) / 60_000) * 60_000,
  );
</script>

<div class="stack tight" role="status">
  {#if live.state === 'unreachable'}
    <Notice tone="error">{t.unreachable(clockTime(live.heard))}</Notice>
  {:else if cutOffSince !== undefined}
    <Notice tone="warning">{t.cutOff(dateTime(cutOffSince))}</Notice>
  {/if}{#if info?.read_only}<Notice tone="warning">{t.readOnly}</Notice>{/if}
</div>

<style>
  div:not(:has(:global(*))) {
    position: absolute;
  }
</style>
