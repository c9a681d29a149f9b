<!-- The scan of all images at a site: its progress and its schedule. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { attempt, notify } from '@/frame/feedback.svelte';
  import { instant } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { Card, Field, FormDialog, Load, Meter, Select, Time } from '@/parts';
  import common from '@text/frame';
  import words from '@text/security';
  import { entry } from '../images/json';
  import { JOBS, linkThere, there } from '../operations/site';
  import { optionsOf } from './security';

  const t = words.scanAll;
  const SCHEDULE = '/system/scanAll/schedule';
  const CRONS = { None: '', Hourly: '0 0 * * * *', Daily: '0 0 0 * * *', Weekly: '0 0 0 * * 0' };

  const found = resource(async () => {
    const [progress, { schedule }] = await Promise.all([
      body(api.GET('/scans/all/metrics', there())),
      body(api.GET(SCHEDULE, there())),
    ]);
    return {
      progress,
      type: schedule?.type || 'None',
      cron: schedule?.cron ?? '',
      next: schedule?.next_scheduled_time,
    };
  }, JOBS);
  let draft = $state<{ type: string; cron: string }>();

  const start = () =>
    attempt(() => api.POST(SCHEDULE, { body: { schedule: { type: 'Manual' } }, ...there() }), t.started);
  const stop = () => attempt(() => api.POST('/system/scanAll/stop', there()));

  async function save({ type, cron }: NonNullable<typeof draft>) {
    await api.PUT(SCHEDULE, { body: { schedule: { type, cron: entry(CRONS, type) ?? cron } }, ...there() });
    notify(t.saved);
  }
</script>

<Card title={t.title} lead={t.lead}>
  {#snippet actions()}
    {#if found.data}
      {const { type, cron, progress } = $derived(found.data)}
      <button onclick={() => (draft = { type, cron })}>{t.change}</button>
      <button onclick={progress.ongoing ? stop : start}>{progress.ongoing ? words.scan.stop : t.start}</button>
    {/if}
  {/snippet}
  <Load from={found}>
    {#snippet children({ progress: { total = 0, completed = 0, metrics, ongoing }, type, cron, next })}
      <dl class="facts">
        <dt>{ongoing ? t.running : t.last}</dt>
        <dd class="row">
          {#if total || ongoing}
            <Meter value={completed} max={total} text={t.progress(completed, total)} warns={false} />
            {#if metrics?.Error}<span>{t.failed(metrics.Error)}</span>{/if}
            <a href={linkThere('/jobs', { kind: 'scan-all' })}>{t.jobs}</a>
          {:else}
            <span class="muted">{common.none}</span>
          {/if}
        </dd>
        <dt>{t.schedule}</dt>
        <dd>
          {#if type === 'Custom'}<code>{cron}</code>{:else}{entry(t.types, type) ?? type}{/if}
        </dd>
        {#if instant(next)}
          <dt>{t.next}</dt>
          <dd><Time at={next} /></dd>
        {/if}
      </dl>
    {/snippet}
  </Load>
</Card>

{#if draft}
  <FormDialog title={t.change} submit={common.save} action={() => save(draft!)} onclose={() => (draft = undefined)}>
    <Select label={t.schedule} options={optionsOf(t.types)} bind:value={draft.type} />
    {#if draft.type === 'Custom'}<Field
        label={t.cron}
        hint={t.cronHint}
        required
        field="cron"
        bind:value={draft.cron}
      />{/if}
  </FormDialog>
{/if}
