<!-- Findings, gates, signers, denials and scanners of the whole mesh. -->
<script lang="ts">
  import { session } from '@/frame/session.svelte';
  import { Page, Tabs } from '@/parts';
  import menu from '@text/menu';
  import t from '@text/security';
  import Allowlist from './Allowlist.svelte';
  import Denials from './Denials.svelte';
  import FindingSearch from './FindingSearch.svelte';
  import Gates from './Gates.svelte';
  import Scanners from './Scanners.svelte';
  import Signers from './Signers.svelte';

  const may = () => session.isAdmin;
  const tabs: Record<string, string> = $derived(session.isAdmin ? t.tabs : { findings: t.tabs.findings });
</script>

<Page title={menu.security} lead={t.lead}>
  <Tabs {tabs}>
    {#snippet children(tab)}
      {#if tab === 'gates'}
        <Gates {may} />
        <Allowlist mayEdit />
      {:else if tab === 'signers'}
        <Signers {may} />
      {:else if tab === 'denied'}
        <Denials />
      {:else if tab === 'scanners'}
        <Scanners />
      {:else}
        <FindingSearch />
      {/if}
    {/snippet}
  </Tabs>
</Page>
