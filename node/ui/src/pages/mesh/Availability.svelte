<!-- A site's last 30 days, with a bar for each. Any outage is visible, however short. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { now } from '@/frame/clock.svelte';
  import { dayAndTime, duration } from '@/frame/format';
  import words from '@text/problems';

  let { since, gaps }: Api['SiteAvailability'] = $props();

  const t = words.history;
  const DAYS = 30;
  const DAY_MS = 86_400_000;
  const TONES = { unknown: 'neutral', online: 'good', offline: 'warning' } as const;
  const STATES = Object.keys(TONES) as (keyof typeof TONES)[];

  /** The milliseconds of a period that gaps cover. They are sorted by their start, and may overlap. */
  function covered(some: typeof gaps, start: number, end: number): number {
    let sum = 0;
    for (const { from, until } of some) {
      const stop = Math.min(until ?? end, end);
      sum += Math.max(stop - Math.max(from, start), 0);
      start = Math.max(start, stop);
    }
    return sum;
  }

  function timesOf(start: number, end: number) {
    const offline = covered(
      gaps.filter((gap) => gap.offline),
      start,
      end,
    );
    const absent = covered([{ offline: false, from: 0, until: since }, ...gaps], start, end);
    return { offline, unknown: absent - offline, online: end - start - absent };
  }
  const told = (times: ReturnType<typeof timesOf>) =>
    STATES.toReversed()
      .flatMap((state) => (times[state] ? t.times[state](duration(times[state] / 1000)) : []))
      .join(', ');
  const first = $derived(now() - DAYS * DAY_MS);
</script>

<div class="stack tight">
  <div class="days" aria-hidden="true">
    {#each { length: DAYS }, day}
      {const start = $derived(first + day * DAY_MS)}
      {const times = $derived(timesOf(start, start + DAY_MS))}
      <span title={t.day(dayAndTime(start), told(times))}>
        {#each STATES.filter((state) => times[state]) as state (state)}
          <i data-tone={TONES[state]} style:flex-grow={times[state]}></i>
        {/each}
      </span>
    {/each}
  </div>
  <div class="row spread small">
    <span class="muted">{t.start}</span>
    <span class="muted">{t.end}</span>
  </div>
  <p>{t.total(told(timesOf(first, first + DAYS * DAY_MS)))}</p>
</div>

<style>
  .days {
    display: flex;
    gap: min(4px, 0.5vw);
    height: 2.25rem;
  }
  .days span {
    display: flex;
    flex: 1;
    flex-direction: column;
    gap: 2px;
  }
  i {
    flex-basis: 0.5rem;
    border-radius: 2px;
    background: var(--fill);
  }
  [data-tone='neutral'] {
    background: var(--line);
  }
  [data-tone='warning'] {
    background: repeating-linear-gradient(135deg, var(--fill) 0 4px, var(--tone) 4px 6px);
  }
</style>
