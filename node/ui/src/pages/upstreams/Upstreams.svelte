<!-- All upstreams, with their health and use. -->
<script lang="ts">
  import Plus from '@lucide/svelte/icons/plus';
  import { bytes, count } from '@/frame/format';
  import { projectLink } from '@/frame/links';
  import { address, link } from '@/frame/router.svelte';
  import { Card, Command, Empty, Load, LocalTable, Meter, Page, SitePicker } from '@/parts';
  import common from '@text/frame';
  import t from '@text/upstreams';
  import Health from './Health.svelte';
  import UpstreamDialog from './UpstreamDialog.svelte';
  import { hitRatio, watchUsage } from './usage';

  const all = watchUsage();
  const columns = [
    t.name,
    t.health,
    t.limit,
    ...[t.hitRatio, t.served, t.fetched].map((label) => ({ label, end: true })),
    t.projects,
  ];
  let isAdding = $state(false);
</script>

<Page title={t.title} lead={t.lead}>
  {#snippet actions()}
    <SitePicker />
    <button class="primary" onclick={() => (isAdding = true)}><Plus />{t.add}</button>
  {/snippet}
  <Card>
    <Load from={all}>
      {#snippet children(rows)}
        <LocalTable
          label={t.title}
          {columns}
          {rows}
          key={({ id }) => id}
          search={t.search}
          searched={({ name }) => name}
        >
          {#snippet row(usage)}
            <td><a href={link(`/upstreams/${usage.id}`, { site: address.value('site') })}>{usage.name}</a></td>
            <td><Health {usage} /></td>
            <td>
              {#if usage.rate_limit}
                {const { limit, remaining } = $derived(usage.rate_limit)}
                <Meter value={limit - remaining} max={limit} text={t.used(count(remaining), count(limit))} />
              {:else}<span class="muted">{t.noLimit}</span>{/if}
            </td>
            <td class="end">{hitRatio(usage)}</td>
            <td class="end">{bytes(usage.served_bytes)}</td>
            <td class="end">{bytes(usage.fetched_bytes)}</td>
            <td>
              <div class="row">
                {#each usage.projects as name (name)}<a href={projectLink(name)}>{name}</a>{:else}{common.none}{/each}
              </div>
            </td>
          {/snippet}
          {#snippet empty()}
            <Empty text={t.empty}>
              <Command text="portolan upstream create --preset dockerhub --public" />
              <Command text="portolan project create hub --public --upstream dockerhub" />
            </Empty>
          {/snippet}
        </LocalTable>
      {/snippet}
    </Load>
  </Card>
</Page>

{#if isAdding}<UpstreamDialog onclose={() => (isAdding = false)} />{/if}
