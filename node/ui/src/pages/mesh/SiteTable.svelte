<!-- The facts of the map as a table. -->
<script lang="ts">
  import { now } from '@/frame/clock.svelte';
  import { bytes } from '@/frame/format';
  import { siteLink } from '@/frame/links';
  import { Badge, LocalTable, Meter, Status, Time } from '@/parts';
  import common from '@text/frame';
  import t from '@text/mesh';
  import { labelWords } from './labels';
  import type { JudgedSite } from './sites';

  let { sites }: { sites: JudgedSite[] } = $props();

  const columns = [
    { label: t.site, sort: 'name' },
    t.state,
    { label: t.region, sort: 'region' },
    { label: t.uplink, sort: 'uplink' },
    { label: t.lag, sort: 'lag' },
    { label: t.disk, sort: 'disk' },
    { label: t.version, sort: 'version' },
  ];
  const sortBy: Record<string, (site: JudgedSite) => string | number> = {
    name: ({ site }) => site,
    region: ({ labels }) => labels.region ?? '',
    uplink: ({ labels }) => labels.uplink ?? '',
    lag: ({ lag }) => lag ?? -1,
    disk: ({ status }) => (status?.disk_total ? status.disk_used / status.disk_total : 0),
    version: ({ status }) => status?.version ?? '',
  };
  const searched = (site: JudgedSite) => [site.site, t.states[site.state], ...labelWords(site.labels)].join(' ');
</script>

<LocalTable label={t.title} {columns} rows={sites} key={({ node }) => node} search={t.searchSites} {searched} {sortBy}>
  {#snippet row(site)}
    <td>
      <div class="row">
        <a href={siteLink(site.site, { node: site.standing === 'ended' ? site.node : '' })}>{site.site}</a>
        {#if site.here}<Badge tone="info">{t.here}</Badge>{/if}
        {#if site.authority}<Badge>{t.authority}</Badge>{/if}
      </div>
    </td>
    <td>
      <Status tone={site.tone}>{t.states[site.state]}</Status>
      {#if site.state !== 'healthy' && site.problems.length}<div class="muted small">
          {site.problems[0].summary}
        </div>{/if}
    </td>
    <td>{site.labels.region ?? common.none}</td>
    <td>{site.labels.uplink ?? common.none}</td>
    <td><Time at={site.lag === undefined ? undefined : now() - site.lag * 1000} /></td>
    <td>
      {#if site.status?.disk_total}
        {const { disk_used: used, disk_total: total } = $derived(site.status)}
        <Meter value={used} max={total} text={t.diskUsed(bytes(used), bytes(total))} />
      {:else}{common.none}{/if}
    </td>
    <td>{site.status?.version ?? common.none}</td>
  {/snippet}
  {#snippet empty()}{/snippet}
</LocalTable>
