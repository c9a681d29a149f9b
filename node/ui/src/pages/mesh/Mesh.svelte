<!-- All sites: as a map, as tables, and those that want to join. -->
<script lang="ts">
  import Plus from '@lucide/svelte/icons/plus';
  import { api, body } from '@/api/client';
  import { resource } from '@/frame/resource.svelte';
  import { session } from '@/frame/session.svelte';
  import { Card, Load, Notice, Page, Tabs } from '@/parts';
  import t from '@text/mesh';
  import InviteDialog from './InviteDialog.svelte';
  import Joining from './Joining.svelte';
  import LinkTable from './LinkTable.svelte';
  import SiteMap from './map/SiteMap.svelte';
  import { judged, watchLinks, watchProblems, watchSites } from './sites';
  import SiteTable from './SiteTable.svelte';

  const mesh = watchSites();
  const links = watchLinks();
  const problems = watchProblems();
  const pending = resource(async () => (session.info?.authority ? body(api.GET('/mesh/pending')) : null), {
    topics: ['mesh'],
  });

  const sites = $derived(mesh.data ? judged(mesh.data, problems.data?.problems) : []);
  const waiting = $derived(pending.data?.machines.length);
  let isInviting = $state(false);
</script>

<Page title={t.title} lead={t.lead}>
  {#snippet actions()}
    <button class="primary" onclick={() => (isInviting = true)}><Plus />{t.invite}</button>
  {/snippet}
  <Tabs tabs={{ ...t.tabs, joining: waiting ? t.joiningTab(waiting) : t.tabs.joining }}>
    {#snippet children(tab)}
      {#if tab === 'sites'}
        <Load from={mesh}>
          {#if sites.length > 1}
            <SiteMap sites={sites.filter(({ state }) => state !== 'ended')} links={links.data?.links ?? []} />
          {:else}
            <Notice tone="info">{t.lone}</Notice>
          {/if}
          <Card><SiteTable {sites} /></Card>
        </Load>
      {:else if tab === 'links'}
        <Load from={links}>
          {#snippet children({ links, silent })}
            {#if silent.length}<Notice tone="info">{t.silent(silent)}</Notice>{/if}
            <Card><LinkTable {links} /></Card>
          {/snippet}
        </Load>
      {:else}
        <Joining authorities={sites.filter((site) => site.authority && site.standing === 'in')} />
      {/if}
    {/snippet}
  </Tabs>
</Page>

{#if isInviting}<InviteDialog isListening={mesh.data?.takes_part ?? true} onclose={() => (isInviting = false)} />{/if}
