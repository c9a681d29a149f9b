<!-- The audit log of the fleet or of one site, and the check of a site's hash chain. -->
<script lang="ts">
  import { api, at, body, type Api } from '@/api/client';
  import { attempt } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { address } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Card, Command, Notice, Page, SitePicker } from '@/parts';
  import t from '@text/audit';
  import menu from '@text/menu';
  import AuditFilters from './AuditFilters.svelte';
  import AuditTable from './AuditTable.svelte';
  import FleetAudit from './FleetAudit.svelte';
  import { allProjects } from './lists';

  const site = $derived(address.value('site'));
  const projects = resource(allProjects, { topics: ['access'] });
  // Only administrators may list deleted projects, and a single site's log has no filter for them.
  const deleted = resource(
    async () => (session.isAdmin && !site ? (await body(api.GET('/mesh/node/deleted'))).projects : []),
    { topics: ['access'] },
  );
  let isVerifying = $state(false);
  let verified = $state.raw<Api['AuditVerification'] & { site: string }>();

  async function verify() {
    if (isVerifying) return;
    [isVerifying, verified] = [true, undefined];
    await attempt(async () => (verified = { site, ...(await body(api.POST('/mesh/node/audit/verify', at(site)))) }));
    isVerifying = false;
  }
</script>

<Page title={menu.audit} lead={t.lead}>
  {#snippet actions()}
    <SitePicker all={t.allSites} />
    <button onclick={verify}>{isVerifying ? t.verifying : t.verify}</button>
  {/snippet}
  {#if verified?.site === site}
    {const { broken, entries, purged, head } = $derived(verified)}
    <div role="alert">
      {#if broken}
        <Notice tone="error">{t.broken(broken.file, broken.line, broken.why)}</Notice>
      {:else}
        <Notice tone="good">{t.intact(entries)} {purged ? t.purged(purged) : ''} {site ? '' : t.onlyOwn}</Notice>
      {/if}
    </div>
    {#if !broken}<Command label={t.head(head.seq)} text={head.chain} />{/if}
  {/if}
  <Card>
    <AuditFilters
      projects={projects.data?.map(({ name }) => name) ?? []}
      deleted={deleted.data?.map(({ name }) => name)}
    />
    <!-- One site's entries must not stay on the screen under the name of another that does not answer. -->
    {#if site}
      {#key site}<AuditTable project={address.value('project')} {site} />{/key}
    {:else}<FleetAudit project={address.value('project')} />{/if}
  </Card>
</Page>
