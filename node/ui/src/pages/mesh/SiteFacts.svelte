<!-- What the mesh knows of a site, what its node says when asked, and its links. -->
<script lang="ts">
  import { api, at, body } from '@/api/client';
  import { now } from '@/frame/clock.svelte';
  import { bytes, duration } from '@/frame/format';
  import { ifAdmin, projectLink, siteLink } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { link } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Badge, Card, Copy, Load, Meter, Prose, Status, Time } from '@/parts';
  import common from '@text/frame';
  import inUse from '@text/inUse';
  import t from '@text/mesh';
  import Certificate from './Certificate.svelte';
  import InUseFigure from './inUse/InUseFigure.svelte';
  import { labelWords } from './labels';
  import LinkTable from './LinkTable.svelte';
  import SiteReplication from './SiteReplication.svelte';
  import { healthOf, isMember, watchLinks, type JudgedSite } from './sites';
  import UplinkUsage from './UplinkUsage.svelte';

  let { site, isReachable }: { site: JudgedSite; isReachable: boolean } = $props();

  const name = $derived(site.site);
  const node = resource(async () => (isReachable ? body(api.GET('/mesh/node/status', at(name))) : null), {
    // A metered site pays for each answer.
    every: () => (site.metered && !site.here ? 300_000 : 10_000),
  });
  const links = watchLinks();
  const key = $derived(isMember(site) ? site.node : undefined);
  const receives = resource(
    async () => (key ? body(api.GET('/mesh/site-projects', { params: { query: { site: key } } })) : undefined),
    { topics: ['access', 'mesh'] },
  );
  const ago = (seconds?: number | null) => (seconds == null ? undefined : now() - seconds * 1000);
  const paths: Record<string, string> = t.paths;
</script>

<div class="columns">
  <Card title={t.membership}>
    <dl class="facts">
      <dt>{t.labels}</dt>
      <dd class="row tight">
        {#each labelWords(site.labels) as word (word)}<Badge>{word}</Badge>{:else}{common.none}{/each}
      </dd>
      {#if receives.data}
        <dt>{t.receives}</dt>
        <dd class="row">
          {#each receives.data.projects as project (project)}<a href={ifAdmin(projectLink(project))}>{project}</a>
          {:else}{receives.data.all ? t.allProjects : common.none}{/each}
        </dd>
      {/if}
      {#if site.projects?.some((name) => name !== '*' && !receives.data?.projects.includes(name))}
        <dt>{t.admittedFor}</dt>
        <dd>{site.projects.join(', ')}</dd>
      {/if}
      {#if site.leaving_projects?.length}
        <dt>{t.leaving}</dt>
        <dd><Status tone="warning" wraps>{t.leavingText(site.leaving_projects)}</Status></dd>
      {/if}
      {#if site.removal}
        <dt>{t.removedAt}</dt>
        <dd><Time at={site.removal.at} otherwise={common.unknown} exact /></dd>
      {/if}
      {#if site.removal?.revoked}
        <dt>{t.stolenAt}</dt>
        <dd><Time at={site.removal.compromised_since} otherwise={common.unknown} exact /></dd>
      {/if}
      {#if !site.here}
        <dt>{t.lastSeen}</dt>
        <dd><Time at={site.last_contact} otherwise={site.removal ? common.unknown : common.never} /></dd>
        <dt>{t.connection}</dt>
        <dd>{site.path ? `${paths[site.path] ?? site.path} ${site.remote ?? ''}` : t.notConnected}</dd>
      {/if}
      {#if site.report?.hubs.length}
        <dt>{t.hubs}</dt>
        <dd class="row">
          {#each site.report.hubs as hub, index (index)}<a href={siteLink(hub)}>{hub}</a>{/each}
        </dd>
      {/if}
      {#if site.report && !site.here}
        <dt>{t.lastReport}</dt>
        <dd class="row">
          <Time at={site.report.as_of} />
          {#if site.report.overdue}<Badge tone="warning">{t.overdue}</Badge>{/if}
          {#if site.report.truncated}<Badge>{t.truncated}</Badge>{/if}
        </dd>
      {/if}
      {#if healthOf(site).error}
        <dt>{t.lastError}</dt>
        <dd><Prose text={healthOf(site).error ?? ''} /></dd>
      {/if}
      <dt>{t.replication}</dt>
      <dd><SiteReplication {site} /></dd>
      {#if site.in_use}
        <dt>{inUse.title}</dt>
        <dd><InUseFigure {site} /></dd>
      {/if}
      <dt>{t.version}</dt>
      <dd>{site.version ?? common.unknown}</dd>
      <dt>{t.lag}</dt>
      <dd><Time at={ago(site.lag)} /></dd>
      <dt>{t.grantEnds}</dt>
      <dd><Time at={site.standing === 'ended' ? undefined : site.grant_ends} exact /></dd>
      <dt>{t.nodeKey}</dt>
      <dd><code>{site.node}</code></dd>
    </dl>
  </Card>
  {#if isMember(site)}
    <Card title={t.node} lead={site.here || !isReachable ? undefined : t.nodeLead}>
      <Load from={node}>
        {#snippet children(status)}
          {#if status}
            {const { total, available } = $derived(status.disk)}
            <dl class="facts">
              <dt>{t.clientAddress}</dt>
              <dd class="row tight">
                {#if status.client_url}<code>{status.client_url}</code><Copy
                    text={status.client_url}
                  />{:else}{common.unknown}{/if}
              </dd>
              <dt>{t.certificate.title}</dt>
              <dd>
                {#if status.https}<Certificate https={status.https} />{:else}{status.client_url
                    ? t.certificate.none
                    : common.unknown}{/if}
              </dd>
              <dt>{t.started}</dt>
              <dd>{duration(status.uptime_seconds)}</dd>
              <dt>{t.listens}</dt>
              <dd>{status.listen.join(', ')}</dd>
              <dt>{t.content}</dt>
              <dd>{t.contentText(status.counts.tags, bytes(status.counts.bytes))}</dd>
              <dt>{t.disk}</dt>
              <dd>
                <Meter
                  value={total - available}
                  max={total}
                  text={t.diskUsed(bytes(total - available), bytes(total))}
                />
              </dd>
            </dl>
            {#if session.isAdmin}
              <div class="row">
                {#each Object.entries(t.its) as [page, label] (page)}
                  <a class="button small" href={link(`/${page}`, { site: name })}>{label}</a>
                {/each}
              </div>{/if}
          {:else}
            <p class="muted">{t.notAsked}</p>
          {/if}
        {/snippet}
      </Load>
    </Card>
  {/if}
</div>
{#if node.data?.uplink}<UplinkUsage usage={node.data.uplink} />{/if}
{#if isMember(site)}
  <Card title={t.links}>
    <Load from={links}>
      {#snippet children({ links })}
        <LinkTable links={links.filter(({ from, to }) => from === name || to === name)} searches={false} />
      {/snippet}
    </Load>
  </Card>
{/if}
