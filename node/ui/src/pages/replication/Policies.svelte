<!-- All policies, or those of one project, each with the progress of its sites. -->
<script lang="ts">
  import { bytes, count, someOf } from '@/frame/format';
  import { projectLink } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { Card, Empty, Load, LocalTable, Shares, Status } from '@/parts';
  import t from '@text/replication';
  import { badness, loadStatus, policyLink, PROGRESS, STATE_TONES } from './policies';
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
        {#snippet row({ id, name, project, sites })}
          {const byState = $derived(
            Map.groupBy(
              sites.toSorted((a, b) => badness(b.state) - badness(a.state)),
              ({ state }) => state!,
            ),
          )}
          {const worst = $derived([...byState.keys()].at(-1))}
          {const isSettled = $derived(worst === 'complete' || worst === 'disabled')}
          <td><a href={policyLink(id)}>{name}</a></td>
          <td>
            {#if project}<a href={projectLink(project)}>{project}</a>{:else}{t.allProjects}{/if}
          </td>
          <td>
            <Status tone={worst ? STATE_TONES[worst] : 'warning'}>
              {!worst ? t.policies.noSites : isSettled ? t.states[worst] : t.policies.incomplete}
            </Status>
            {#if worst && !isSettled}
              <div class="muted small">
                {t.states[worst]}: {someOf(
                  byState.get(worst)!.map(({ site }) => site!),
                  3,
                )}
              </div>
            {/if}
          </td>
          <td>
            {t.of(count(byState.get('complete')?.length ?? 0), count(sites.length))}
            <Shares shares={[...byState].map(([state, { length }]) => [STATE_TONES[state], length])} />
          </td>
          <td class="end">{bytes(sites.reduce((sum, site) => sum + (site.pending_bytes ?? 0), 0))}</td>
        {/snippet}
        {#snippet empty()}<Empty text={t.policies.none} />{/snippet}
      </LocalTable>
    {/snippet}
  </Load>
</Card>

{#if isCreating}<PolicyDialog {project} onclose={() => (isCreating = false)} />{/if}
