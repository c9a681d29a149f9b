<!-- The cells that describe a robot in a table. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { now } from '@/frame/clock.svelte';
  import { instant } from '@/frame/format';
  import { Status, Time } from '@/parts';
  import a from '@text/access';
  import common from '@text/frame';
  import t from '@text/robots';
  import { placeName, placesOf, summary } from './permissions';

  let { robot, namesPlace }: { robot: Api['Robot']; namesPlace: boolean } = $props();

  const MOST_PLACES = 3;
  const WEEK = 7 * 86_400_000;
  const places = $derived(placesOf(robot));
  const ends = $derived(instant(robot.expires_at * 1000));
</script>

<td>
  {robot.name}
  {#if robot.description}<div class="muted small">{robot.description}</div>{/if}
</td>
<td>
  {#each places.slice(0, MOST_PLACES) as { namespace, held }, index (index)}
    <div>{namesPlace ? t.inPlace(placeName(namespace), summary(held)) : summary(held)}</div>
  {:else}
    <span class="muted">{t.noRights}</span>
  {/each}
  {#if places.length > MOST_PLACES}<div class="muted small">{t.morePlaces(places.length - MOST_PLACES)}</div>{/if}
  {#if robot.ignore_pulls}<div class="muted small">{a.pulls.ignored}</div>{/if}
</td>
<td>
  {#if robot.disable}<Status tone="neutral">{a.disabled}</Status>
  {:else if ends && ends <= now()}<Status tone="error">{t.expired}</Status>
  {:else if ends && ends <= now() + WEEK}<Status tone="warning">{t.expiresSoon}</Status>
  {:else}<Status tone="good">{a.active}</Status>{/if}
</td>
<td><Time at={ends} otherwise={common.never} /></td>
