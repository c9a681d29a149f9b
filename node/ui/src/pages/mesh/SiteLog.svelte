<!-- The end of a site's log. It is read only on request, since a metered site pays for it. -->
<script lang="ts">
  import { api, at, body } from '@/api/client';
  import { clockTime } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { Card, Check, Code, Empty, Load } from '@/parts';
  import words from '@text/mesh';

  let { site }: { site: string } = $props();

  const t = words.log;
  const LINES = 200;
  let warnings = $state(false);
  const log = resource(
    () => body(api.GET('/mesh/node/log', { params: { query: { lines: LINES, warnings } }, ...at(site) })),
    { immutable: true },
  );
</script>

<Card title={words.siteTabs.log} lead={log.data && t.lead(LINES, clockTime(log.loaded))}>
  {#snippet actions()}
    <Check label={t.warnings} bind:checked={warnings} />
    <button class="small" onclick={log.reload}>{t.reload}</button>
  {/snippet}
  <Load from={log}>
    {#snippet children({ lines })}
      {#if lines.length}
        <Code label={words.siteTabs.log} text={lines.toReversed().join('\n')} />
      {:else}
        <Empty text={t.none} />
      {/if}
    {/snippet}
  </Load>
</Card>
