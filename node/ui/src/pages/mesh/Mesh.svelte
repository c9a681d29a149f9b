<!-- All sites, their links, and the machines that want to join. -->
<script lang="ts">
  import Plus from '@lucide/svelte/icons/plus';
  import { MediaQuery } from 'svelte/reactivity';
  import { api, body } from '@/api/client';
  import { resource } from '@/frame/resource.svelte';
  import { session } from '@/frame/session.svelte';
  import { Load, Notice, Page, Tabs } from '@/parts';
  import t from '@text/mesh';
  import InviteDialog from './InviteDialog.svelte';
  import Joining from './Joining.svelte';
  import Links from './Links.svelte';
  import SiteMap from './map/SiteMap.svelte';
  import SiteFilters from './SiteFilters.svelte';
  import { filtered, judged, watchSiteList } from './sites';
  import SiteTable from './SiteTable.svelte';

  const list = watchSiteList();
  const pending = resource(
    async () => (session.isAdmin && session.info?.authority ? body(api.GET('/mesh/pending')) : null),
    {
      topics: ['mesh'],
    },
  );
  let isInviting = $state(false);
  const mesh = resource(async () => (isInviting ? body(api.GET('/mesh/sites')) : null));

  const phone = new MediaQuery('max-width: 40rem');
  const sites = $derived(judged(list.data?.sites));
  const shown = $derived(filtered(sites));
  const mapped = $derived(shown.filter(({ state }) => state !== 'removed'));
  const present = $derived(sites.filter(({ state }) => state !== 'removed'));
  const online = $derived(present.filter(({ state }) => state === 'online').length);
  const waiting = $derived(pending.data?.machines.length);
</script>

<Page title={t.title} lead={list.data && t.lead(online, present.length)}>
  {#snippet actions()}
    {#if session.isAdmin}<button class="primary" onclick={() => (isInviting = true)}><Plus />{t.invite}</button>{/if}
  {/snippet}
  <Tabs tabs={{ ...t.tabs, joining: session.isAdmin && (waiting ? t.joiningTab(waiting) : t.tabs.joining) }}>
    {#snippet children(tab)}
      {#if tab === 'sites'}
        <Load from={list}>
          {#if sites.length > 1}<SiteFilters {sites} />{:else if session.isAdmin}<Notice tone="info">
              {t.lone}
            </Notice>{/if}
          {#if mapped.length > 1}<SiteMap sites={mapped} />{/if}
          <SiteTable sites={shown} compact={phone.current} />
        </Load>
      {:else if tab === 'links'}
        <Links />
      {:else}
        <Joining authorities={sites.filter((site) => site.authority && site.standing === 'in')} />
      {/if}
    {/snippet}
  </Tabs>
</Page>

{#if isInviting}<InviteDialog isListening={mesh.data?.takes_part ?? true} onclose={() => (isInviting = false)} />{/if}
