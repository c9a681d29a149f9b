<!-- All policies, or those of one project, each with the progress of its sites. -->
<script lang="ts">
  import { bytes, count, someOf } from '@/frame/format';
  import { projectLink } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { Card, Empty, Load, LocalTable, Shares, Status } from '@/parts';
  import mesh from '@text/mesh';
  import t from '@text/replication';
  import { REPLICATION_TONES, STANDINGS } from '../mesh/sites';
  import { loadStatus, policyLink, PROGRESS } from './policies';
  import PolicyDialog from './PolicyDialog.svelte';

  let { project }: { project?: string } = $props();

  const status = resource(() => loadStatus({ project }), PROGRESS);
  let isCreating = $state(false);
</script>

<Card title={t.policies.title} lead={project && t.policies.projectLead}>
  {#snippet actions()}<button class="primary" onclick={() => (isCreating = true)}>{t.policies.create}</button>{/snippet}
  <Load from={status}>
    {#snippet children({ policies })}
      <LocalTable
        label={t.tabs.policies}
        search={t.policies.search}
        columns={[t.name, t.appliesTo, t.state, t.policies.complete, { label: t.policies.pending, end: true }]}
        rows={policies}
        key={({ id }) => id}
        searched={({ name, project }) => `${name} ${project ?? ''}`}
      >
        {#snippet row({ id, name, project, sites, summary })}
          {const { state: worst, complete, total } = $derived(summary!)}
          {const isSettled = $derived(worst === 'complete' || worst === 'none')}
          {const worstSites = $derived(sites.filter(({ standing }) => standing === worst))}
          <td><a href={policyLink(id)}>{name}</a></td>
          <td>
            {#if project}<a href={projectLink(project)}>{project}</a>{:else}{t.allProjects}{/if}
          </td>
          <td>
            <Status tone={sites.length ? REPLICATION_TONES[worst] : 'warning'}>
              {#if !sites.length}{t.policies.noSites}
              {:else if isSettled}{t.states[worst === 'none' ? 'disabled' : 'complete']}
              {:else}{t.policies.incomplete}{/if}
            </Status>
            {#if !isSettled}
              {const [first] = $derived(worstSites)}
              {const alike = $derived(
                worstSites.filter((it) => it.state === first.state && it.withdrawn === first.withdrawn),
              )}
              <div class="muted small">
                {first.withdrawn
                  ? mesh.withdrawn
                  : first.state === 'complete'
                    ? mesh.replicationStates[worst]
                    : t.states[first.state!]}: {someOf(
                  alike.map(({ site }) => site!),
                  3,
                )}
              </div>
            {/if}
          </td>
          <td>
            {t.of(count(complete), count(total))}
            <Shares shares={STANDINGS.map((standing) => [REPLICATION_TONES[standing], summary![standing]])} />
          </td>
          <td class="end">{bytes(sites.reduce((sum, site) => sum + (site.pending_bytes ?? 0), 0))}</td>
        {/snippet}
        {#snippet empty()}<Empty text={t.policies.none} />{/snippet}
      </LocalTable>
    {/snippet}
  </Load>
</Card>

{#if isCreating}<PolicyDialog {project} onclose={() => (isCreating = false)} />{/if}
