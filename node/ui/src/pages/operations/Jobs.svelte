<!-- The jobs of a site, and their schedules. -->
<script lang="ts">
  import { api, body, paged } from '@/api/client';
  import { duration } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { address, setQuery } from '@/frame/router.svelte';
  import { Card, Empty, Load, Page, PagedTable, SitePicker, Tabs, Time, type PageQuery } from '@/parts';
  import common from '@text/frame';
  import t from '@text/operations';
  import JobState from './JobState.svelte';
  import Schedules from './Schedules.svelte';
  import { JOBS, linkThere, there } from './site';

  const schedules = resource(() => body(api.GET('/mesh/job-schedules', there())), { topics: ['jobs'], every: 30_000 });
  const kind = $derived(address.value('kind'));
</script>

<Page title={t.jobs} lead={t.jobsLead}>
  {#snippet actions()}<SitePicker />{/snippet}
  <Tabs tabs={t.jobTabs} keep={['site']}>
    {#snippet children(tab)}
      <Card>
        {#if tab === 'runs'}
          <PagedTable
            label={t.jobs}
            columns={[t.job, t.state, t.startedBy, t.created, { label: t.took, end: true }]}
            fresh={JOBS}
            load={({ page, page_size }: PageQuery) =>
              paged(
                api.GET('/mesh/jobs', { params: { query: { page, page_size, kind: kind || undefined } }, ...there() }),
              )}
          >
            {#snippet tools()}
              <select aria-label={t.kind} bind:value={() => kind, (kind) => setQuery({ kind, page: '' })}>
                <option value="">{t.allKinds}</option>
                {#each schedules.data ?? [] as { kind } (kind)}<option value={kind}>{kind}</option>{/each}
              </select>
            {/snippet}
            {#snippet row(job)}
              <td><a href={linkThere(`/jobs/${job.id}`)}>{job.id}</a></td>
              <td>
                <JobState {job} />{#if job.result_text}<div class="muted small">{job.result_text}</div>{/if}
              </td>
              <td>{!job.trigger || job.trigger === 'manual' ? job.started_by : t.triggers[job.trigger]}</td>
              <td><Time at={job.created} /></td>
              <td class="end">{job.ended && job.created ? duration((job.ended - job.created) / 1000) : common.none}</td>
            {/snippet}
            {#snippet empty()}<Empty text={t.noJobs} />{/snippet}
          </PagedTable>
        {:else}
          <Load from={schedules}>
            {#snippet children(schedules)}<Schedules {schedules} />{/snippet}
          </Load>
        {/if}
      </Card>
    {/snippet}
  </Tabs>
</Page>
