<!-- A moment, as "3 minutes ago" with the exact time in its tooltip, or exactly. -->
<script lang="ts">
  import { now } from '@/frame/clock.svelte';
  import { dateTime, instant, relative } from '@/frame/format';
  import t from '@text/frame';

  interface Props {
    /** Milliseconds since 1970, or RFC 3339. */
    at: number | string | null | undefined;
    exact?: boolean;
    /** What to show if there is no time. */
    otherwise?: string;
  }
  let { at, exact = false, otherwise = t.none }: Props = $props();
  const time = $derived(instant(at));
</script>

{#if time}
  <time class="nowrap" datetime={new Date(time).toISOString()} title={dateTime(time)}>
    {exact ? dateTime(time) : relative((time - now()) / 1000)}
  </time>
{:else}
  <span class="muted">{otherwise}</span>
{/if}
