<!-- The bytes that a site has exchanged, by peer, link and class. -->
<script lang="ts">
  import { api, body, type Api } from '@/api/client';
  import { bytes, percent } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { Card, Empty, Figure, Load, LocalTable } from '@/parts';
  import common from '@text/frame';
  import t from '@text/operations';
  import { there } from './site';

  type Count = Api['TrafficCount'];
  type Row = Pick<Count, 'peer' | 'link' | 'class'> & Record<Count['direction'], number>;

  const traffic = resource(() => body(api.GET('/mesh/node/traffic', there())), { topics: ['images'], every: 3_000 });
  const columns = [
    { label: t.peer, sort: 'peer' },
    t.link,
    t.trafficClass,
    { label: t.received, sort: 'received', end: true },
    { label: t.sent, sort: 'sent', end: true },
  ];

  /** Both directions of a peer, link and class share a row. */
  function rowsOf(counts: Count[]) {
    const rows = new Map<string, Row>();
    for (const { direction, bytes, ...kind } of counts) {
      const key = `${kind.link} ${kind.class} ${kind.peer}`;
      rows.set(key, { received: 0, sent: 0, ...kind, ...rows.get(key), [direction]: bytes });
    }
    return [...rows.values()];
  }

  const rows = $derived(rowsOf(traffic.data?.counts ?? []));
  const total = (direction: Count['direction']) => rows.reduce((sum, row) => sum + row[direction], 0);
</script>

<Load from={traffic}>
  {#snippet children({ saved_on_uplink, saved_by_deltas, relayed })}
    <div class="figures">
      <Figure label={t.received} value={bytes(total('received'))} />
      <Figure
        label={t.savedOnUplink}
        value={bytes(saved_on_uplink)}
        note={saved_on_uplink ? t.savedNote(percent(saved_on_uplink / total('received'))) : undefined}
      />
      {#if saved_by_deltas != null}<Figure label={t.savedByDeltas} value={bytes(saved_by_deltas)} />{/if}
      <Figure label={t.sentToSites} value={bytes(total('sent'))} />
      <Figure label={t.relayed} value={bytes(relayed)} />
    </div>
    <Card>
      <LocalTable
        label={t.downloadTabs.traffic}
        {columns}
        {rows}
        search={rows.length > 10 ? t.searchPeers : undefined}
        searched={({ peer }) => peer}
        sort="-received"
        sortBy={{ peer: ({ peer }) => peer, received: ({ received }) => received, sent: ({ sent }) => sent }}
      >
        {#snippet row(row)}
          <td>{row.peer}</td>
          <td>{t.trafficLinks[row.link]}</td>
          <td>{t.trafficClasses[row.class]}</td>
          <td class="end">{row.received ? bytes(row.received) : common.none}</td>
          <td class="end">{row.sent ? bytes(row.sent) : common.none}</td>
        {/snippet}
        {#snippet empty()}<Empty text={t.noTraffic} />{/snippet}
      </LocalTable>
    </Card>
    <p class="muted small">{t.trafficNote}</p>
  {/snippet}
</Load>
