<!-- All policies, each with the worst state of its sites. -->
<script lang="ts">
  import { bytes, count } from '@/frame/format';
  import { projectLink } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { Card, Empty, Load, LocalTable, Status } from '@/parts';
  import t from '@text/replication';
  import { badness, loadStatus, policyLink, PROGRESS, STATE_TONES } from './policies';
  import PolicyDialog from './PolicyDialog.svelte';

  const status = resource(loadStatus, PROGRESS);
  let isCreating = $state(false);
</script>

<Card title={t.tabs.policies}>
  {#snippet actions()}<button class="primary" onclick={() => (isCreating = true)}>{t.policies.create}</button>{/snippet}
  <Load from={status}>
    {#snippet children({ policies })}
      <LocalTable
        label={t.tabs.policies}
        search={t.policies.search}
        columns={[
          t.name,
          t.appliesTo,
          t.state,
          { label: t.policies.complete, end: true },
          { label: t.policies.pending, end: true },
        ]}
        rows={policies}
        key={({ id }) => id}
        searched={({ name, project }) => `${name} ${project ?? ''}`}
      >
        {#snippet row({ id, name, project, sites })}
          {const worst = $derived(sites.map(({ state }) => state).sort((a, b) => badness(a) - badness(b))[0])}
          <td><a href={policyLink(id)}>{name}</a></td>
          <td>
            {#if project}<a href={projectLink(project)}>{project}</a>{:else}{t.allProjects}{/if}
          </td>
          <td>
            <Status tone={worst ? STATE_TONES[worst] : 'warning'}>
              {worst ? t.states[worst] : t.policies.noSites}
            </Status>
          </td>
          <td class="end">
            {t.of(count(sites.filter(({ state }) => state === 'complete').length), count(sites.length))}
          </td>
          <td class="end">{bytes(sites.reduce((sum, site) => sum + (site.pending_bytes ?? 0), 0))}</td>
        {/snippet}
        {#snippet empty()}<Empty text={t.policies.none} />{/snippet}
      </LocalTable>
    {/snippet}
  </Load>
</Card>

{#if isCreating}<PolicyDialog onclose={() => (isCreating = false)} />{/if}
