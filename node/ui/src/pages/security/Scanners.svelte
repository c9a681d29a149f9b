<!-- The scanners of a site, their database, and the scan of all images. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { messageOf } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { address } from '@/frame/router.svelte';
  import { Card, Load, Notice, SitePicker, Time } from '@/parts';
  import common from '@text/frame';
  import words from '@text/security';
  import { there } from '../operations/site';
  import Adapters from './Adapters.svelte';
  import DatabaseForm from './DatabaseForm.svelte';
  import ScanAll from './ScanAll.svelte';

  const t = words.scanners;
  const status = resource(() => body(api.GET('/mesh/node/status', there())), { topics: ['jobs'], every: 5_000 });
  const settings = resource(() => body(api.GET('/configurations')), { topics: ['access'] });
</script>

<SitePicker />
<div class="columns">
  <Card title={t.builtIn} lead={t.builtInLead}>
    <Load from={status}>
      {#snippet children({ scanning = {}, unscanned })}
        {#if unscanned}<Notice tone="error">{t.unscanned(unscanned)}</Notice>{/if}
        {#if scanning.obstacle}
          <Notice tone={scanning.scanner ? 'warning' : 'neutral'}>{messageOf(scanning.obstacle)}</Notice>
        {/if}
        <dl class="facts">
          <dt>{words.scan.scanner}</dt>
          <dd>{scanning.scanner ?? t.absent}</dd>
          <dt>{words.scan.database}</dt>
          <dd><Time at={scanning.database} /></dd>
          <dt>{t.queue}</dt>
          <dd>{t.queueText(scanning.running ?? 0, scanning.waiting ?? 0, scanning.failed ?? 0)}</dd>
          {#if scanning.last_failure}
            <dt>{t.lastFailure}</dt>
            <dd>{scanning.last_failure}</dd>
          {/if}
          <dt>{t.otherSites}</dt>
          <dd>{scanning.other_sites?.join(', ') || common.none}</dd>
        </dl>
      {/snippet}
    </Load>
  </Card>
  <Card title={t.database} lead={t.databaseLead}>
    <Load from={settings}>
      {#snippet children(stored)}<DatabaseForm {stored} />{/snippet}
    </Load>
  </Card>
</div>
<Adapters />
{#key address.value('site')}<ScanAll />{/key}
