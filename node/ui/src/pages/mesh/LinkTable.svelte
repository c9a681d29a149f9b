<!-- Connections between sites, with what was measured on them. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { bytes, milliseconds, percent } from '@/frame/format';
  import { siteLink } from '@/frame/links';
  import { Empty, LocalTable, Status, Time } from '@/parts';
  import common from '@text/frame';
  import t from '@text/mesh';
  import { LOSSY } from './sites';

  type Link = Api['MeshLink'];
  let { links, searches = true }: { links: Link[]; searches?: boolean } = $props();

  const columns = [
    { label: t.between, sort: 'name' },
    t.path,
    { label: t.roundTrip, sort: 'trip', end: true },
    { label: t.loss, sort: 'loss', end: true },
    { label: t.sent, sort: 'sent', end: true },
    { label: t.received, sort: 'received', end: true },
    t.measured,
  ];
  const nameOf = ({ from, to }: Link) => `${from} ${to}`;
  const sortBy: Record<string, (link: Link) => string | number> = {
    name: nameOf,
    trip: (link) => link.round_trip_micros ?? -1,
    loss: (link) => link.loss ?? -1,
    sent: (link) => link.sent_per_second,
    received: (link) => link.received_per_second,
  };
</script>

<LocalTable
  label={t.links}
  {columns}
  rows={links}
  search={searches ? t.searchLinks : undefined}
  searched={nameOf}
  {sortBy}
  sort="name"
>
  {#snippet row(link)}
    <td><a href={siteLink(link.from)}>{link.from}</a> → <a href={siteLink(link.to)}>{link.to}</a></td>
    <td>{t.paths[link.path]}</td>
    <td class="end">{link.round_trip_micros == null ? common.none : milliseconds(link.round_trip_micros / 1000)}</td>
    <td class="end">
      {#if link.loss == null}{common.none}
      {:else if link.loss >= LOSSY}<Status tone="warning">{percent(link.loss)}</Status>
      {:else}{percent(link.loss)}{/if}
    </td>
    <td class="end">{t.rate(bytes(link.sent_per_second))}</td>
    <td class="end">{t.rate(bytes(link.received_per_second))}</td>
    <td><Time at={link.measured} /></td>
  {/snippet}
  {#snippet empty()}<Empty text={t.noLinks} />{/snippet}
</LocalTable>
