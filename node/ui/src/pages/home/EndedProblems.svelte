<!-- The problems that have ended in the last 30 days. For one site, also its availability. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { dayAndTime, duration } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { Load, LocalTable, Status } from '@/parts';
  import common from '@text/frame';
  import words from '@text/problems';
  import Availability from '../mesh/Availability.svelte';

  let { site }: { site?: string } = $props();

  const t = words.history;
  const history = resource(() => body(api.GET('/mesh/problem-history', { params: { query: { site, limit: 1000 } } })), {
    every: 15_000,
  });
</script>

<Load from={history}>
  {#snippet children({ since, problems, more, sites })}
    {#if sites[0]}<Availability {...sites[0]} />{/if}
    <LocalTable
      label={t.title}
      name="ended"
      columns={t.columns}
      rows={problems}
      search={problems.length > 10 ? t.search : undefined}
      searched={({ problem }) => `${problem.site ?? ''} ${problem.summary}`}
    >
      {#snippet row({ problem: { severity, summary, since: began }, ended })}
        <td>
          <Status tone={severity === 'error' ? 'error' : 'warning'} wraps>
            <span class="for-readers">{words.severities[severity]}</span>
            {summary}
          </Status>
        </td>
        <td class="nowrap">{dayAndTime(ended)}</td>
        <td class="nowrap">{began ? duration((ended - began) / 1000) : common.unknown}</td>
      {/snippet}
      {#snippet empty()}<p class="muted">{since ? t.none(dayAndTime(since)) : t.notKept}</p>{/snippet}
    </LocalTable>
    {#if more}<p class="muted small">{words.leftOut(more)}</p>{/if}
  {/snippet}
</Load>
