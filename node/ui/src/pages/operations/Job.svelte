<!-- One job with its log. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { attempt } from '@/frame/feedback.svelte';
  import { withPlaces } from '@/frame/fields';
  import { clockTime } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { address, go } from '@/frame/router.svelte';
  import { Badge, Card, Code, Load, Page, Time } from '@/parts';
  import Prose from '@/parts/Prose.svelte';
  import t from '@text/operations';
  import JobState from './JobState.svelte';
  import { describeParameters } from './parameters';
  import { JOBS, linkThere, there } from './site';

  let { job: id }: { job: string } = $props();

  const options = () => ({ params: { path: { job: id } }, ...there() });
  const job = resource(() => body(api.GET('/mesh/jobs/{job}', options())), JOBS);
  const log = resource(() => body(api.GET('/mesh/jobs/{job}/log', options())), JOBS);
  const schedules = resource(() => body(api.GET('/mesh/job-schedules', there())), { immutable: true });
  const kind = $derived(schedules.data?.find(({ kind }) => kind === job.data?.kind));
  const state = $derived(job.data?.state);

  const stop = () => attempt(() => api.POST('/mesh/jobs/{job}/stop', options()), t.stopAsked);
  const retry = () =>
    attempt(async () => go(linkThere(`/jobs/${(await body(api.POST('/mesh/jobs/{job}/retry', options()))).id}`)));
</script>

<Page title={id} lead={kind && `${kind.summary}.`} trail={[{ label: t.jobs, href: linkThere('/jobs') }]}>
  {#snippet badges()}{#if address.value('site')}<Badge>{address.value('site')}</Badge>{/if}{/snippet}
  {#snippet actions()}
    {#if state === 'waiting' || state === 'running'}<button class="danger" onclick={stop}>{t.stop}</button>{/if}
    {#if state === 'failed' || state === 'stopped'}<button onclick={retry}>{t.retry}</button>{/if}
  {/snippet}
  <Load from={job}>
    {#snippet children(job)}
      <div class="columns">
        <Card title={t.job}>
          <dl class="facts">
            <dt>{t.state}</dt>
            <dd><JobState {job} /></dd>
            <dt>{t.startedBy}</dt>
            <dd>{job.started_by}</dd>
            <dt>{t.created}</dt>
            <dd><Time at={job.created} exact /></dd>
            <dt>{t.ended}</dt>
            <dd><Time at={job.ended} exact /></dd>
            <dt>{t.attempts}</dt>
            <dd>{job.attempts}</dd>
            {#if job.retry_at}<dt>{t.nextAttempt}</dt>
              <dd><Time at={job.retry_at} /></dd>{/if}
            {#each describeParameters(job.parameters ?? {}, kind?.fields) as { name, label, text } (name)}<dt>
                {label}
              </dt>
              <dd>{text}</dd>{/each}
          </dl>
        </Card>
        {#if job.result != null}
          <Card title={t.result}><p><Prose text={job.result_text ?? t.resultInLog} /></p></Card>
        {/if}
      </div>
      <Card title={t.log} lead={log.data?.dropped ? t.dropped(log.data.dropped) : undefined}>
        <Load from={log}>
          {#snippet children({ lines })}
            {#if lines.length}
              <Code
                label={t.log}
                text={lines.map(({ at, text }) => `${clockTime(at)}  ${withPlaces(text)}`).join('\n')}
              />
            {:else}<p class="muted">{t.emptyLog}</p>{/if}
          {/snippet}
        </Load>
      </Card>
    {/snippet}
  </Load>
</Page>
