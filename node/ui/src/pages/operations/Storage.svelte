<!-- A site's disk, its other storage, and their maintenance. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { bytes, percent } from '@/frame/format';
  import { projectLink } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { Badge, Card, Empty, Figure, Load, LocalTable, Meter, Page, SitePicker, Table } from '@/parts';
  import t from '@text/operations';
  import Engines from './Engines.svelte';
  import { linkThere, there } from './site';
  import SoleCopies from './SoleCopies.svelte';
  import Upkeep from './Upkeep.svelte';

  const usage = resource(() => body(api.GET('/mesh/node/usage', there())), { topics: ['images'], every: 15_000 });
  const node = resource(() => body(api.GET('/mesh/node/status', there())), { topics: ['jobs'], every: 5_000 });
  const columns = [{ label: t.project, sort: 'name' }, { label: t.storedHere, sort: 'stored' }, t.quota];
</script>

<Page title={t.storage} lead={t.storageLead}>
  {#snippet actions()}<SitePicker />{/snippet}
  <Load from={usage}>
    {#snippet children(disk)}
      <div class="figures">
        <Figure label={t.diskFree} value={bytes(disk.available)} note={t.ofDisk(bytes(disk.total))} />
        <Figure
          label={t.content}
          value={bytes(disk.blobs)}
          note={disk.held ? t.heldNote(bytes(disk.held)) : undefined}
          href={disk.held ? linkThere('/deleted') : undefined}
        />
        <Figure label={t.trash} value={bytes(disk.trash + disk.uploads)} />
        <Figure label={t.metadata} value={bytes(disk.metadata)} note={t.withSnapshots(bytes(disk.snapshots))} />
        <Figure label={t.audit} value={bytes(disk.audit)} />
      </div>
      {#if node.data?.disk.content?.shares.length}
        <Card title={t.byReason} lead={t.byReasonLead}>
          <Table label={t.byReason} columns={[t.reason, t.storedHere]} rows={node.data.disk.content.shares}>
            {#snippet row({ reason, bytes: size })}
              <td>{t.reasons[reason] ?? reason}</td>
              <td><Meter value={size} max={disk.blobs} warns={false} text={bytes(size)} /></td>
            {/snippet}
          </Table>
        </Card>
      {/if}
      {#if node.data?.copies && node.data.copies.sites > 1}<SoleCopies counts={node.data.copies} />{/if}
      <Card title={t.byProject} lead={t.byProjectLead}>
        <LocalTable
          label={t.byProject}
          {columns}
          rows={disk.projects}
          search={disk.projects.length > 10 ? t.searchProjects : undefined}
          searched={({ name }) => name}
          sort="-stored"
          sortBy={{ name: ({ name }) => name, stored: ({ stored }) => stored }}
        >
          {#snippet row({ name, proxy, stored, quota, quota_used })}
            <td>
              <div class="row">
                <a href={projectLink(name)}>{name}</a>{#if proxy}<Badge>{t.cache}</Badge>{/if}
              </div>
            </td>
            <td>
              <Meter
                value={stored}
                max={disk.blobs}
                warns={false}
                text={t.share(bytes(stored), percent(Math.min(1, stored / (disk.blobs || 1))))}
              />
            </td>
            <td>
              {#if quota == null}<span class="muted">{t.noQuota}</span>
              {:else}<Meter value={quota_used} max={quota} text={t.quotaUsed(bytes(quota_used), bytes(quota))} />{/if}
            </td>
          {/snippet}
          {#snippet empty()}<Empty text={t.noProjects} />{/snippet}
        </LocalTable>
      </Card>
      <Load from={node}>
        {#snippet children(status)}
          <Engines {status} />
          <Upkeep {status} />
        {/snippet}
      </Load>
    {/snippet}
  </Load>
</Page>
