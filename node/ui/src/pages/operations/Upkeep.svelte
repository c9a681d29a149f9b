<!-- Garbage collection, scrub, snapshots and back-ups: how each ended last, when it runs next, and a button to run it. -->
<script lang="ts">
  import { api, body, type Api } from '@/api/client';
  import { attempt } from '@/frame/feedback.svelte';
  import { bytes } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { Badge, Card, Command, Notice, Prose, Status, Table, Time } from '@/parts';
  import common from '@text/frame';
  import t from '@text/operations';
  import JobDialog from './JobDialog.svelte';
  import { linkThere, startJob, there } from './site';

  interface Task {
    kind: string;
    name: string;
    lead: string;
    ended?: number | null;
    outcome?: [isGood: boolean, text: string];
    /** An earlier run that did more than the last. */
    earlier?: { ended: number; text: string };
    /** The text for a task that has not run. */
    notRun?: string;
  }

  let { status }: { status: Api['NodeStatus'] } = $props();
  let preview = $state('');
  let form = $state.raw<{ schedule: Api['JobSchedule']; isNow: boolean }>();

  const schedules = resource(() => body(api.GET('/mesh/job-schedules', there())), { topics: ['jobs'], every: 30_000 });
  const hasNoDestination = $derived(status.backup?.has_destination === false);

  function outcomeOf<T>(
    run: { outcome: { Ok: T } | { Err: string } } | null | undefined,
    judge: (report: T) => Task['outcome'],
  ): Task['outcome'] {
    return run ? ('Ok' in run.outcome ? judge(run.outcome.Ok) : [false, run.outcome.Err]) : undefined;
  }

  function gcText({ dry_run, untagged, released, freed, freed_bytes, trash_bytes }: Api['GcReport']) {
    const effects = [
      untagged && t.gcDeleted(untagged),
      released && t.gcReleased(released),
      freed && t.gcMoved(freed, bytes(freed_bytes)),
      trash_bytes && t.gcFreed(bytes(trash_bytes)),
    ];
    return dry_run ? t.gcCounted : effects.filter(Boolean).join(' ') || t.gcIdle;
  }

  function earlierGc(last: Api['NodeStatus']['gc'], run: Api['NodeStatus']['gc']): Task['earlier'] {
    const [lastText, text] = [last, run].map((it) => outcomeOf(it, (report) => [true, gcText(report)])?.[1]);
    return run && text && text !== lastText ? { ended: run.ended, text } : undefined;
  }

  function backupTask(backup: Api['NodeStatus']['backup']): Task {
    const task = { kind: 'backup', name: t.backup.name, lead: t.backup.lead };
    if (!backup) return { ...task, notRun: common.unknown };
    const { succeeded, failed, error } = backup;
    if (error == null)
      return {
        ...task,
        ended: succeeded,
        notRun: common.never,
        outcome: succeeded ? [true, t.backup.complete] : undefined,
      };
    const earlier = succeeded ? { ended: succeeded, text: t.backup.lastComplete } : undefined;
    return { ...task, ended: failed, notRun: common.unknown, outcome: [false, t.backup.failed(error)], earlier };
  }

  const tasksOf = ({ gc, gc_with_effect, scrub, snapshot, backup }: Api['NodeStatus']): Task[] => [
    {
      kind: 'gc',
      name: t.gc,
      lead: t.gcLead,
      ended: gc?.ended,
      outcome: outcomeOf(gc, (report) => [true, gcText(report)]),
      earlier: earlierGc(gc, gc_with_effect),
    },
    {
      kind: 'scrub',
      name: t.scrub,
      lead: t.scrubLead,
      ended: scrub?.ended,
      outcome: outcomeOf(scrub, ({ blobs, quarantined, missing }) => [
        !(quarantined + missing),
        t.scrubResult(blobs, quarantined + missing),
      ]),
    },
    { kind: 'snapshot', name: t.snapshot, lead: t.snapshotLead, ended: snapshot },
    backupTask(backup),
  ];

  function run(schedule: Api['JobSchedule']) {
    if (schedule.fields?.length) form = { schedule, isNow: true };
    else void attempt(() => startJob({ kind: schedule.kind }));
  }

  async function dryRun() {
    const { freed, freed_bytes, coming } = await body(
      api.POST('/mesh/node/gc', { params: { query: { dry_run: true } }, ...there() }),
    );
    preview = t.gcWould(freed, bytes(freed_bytes), bytes(coming?.waiting.bytes ?? 0), bytes(coming?.trash.bytes ?? 0));
  }
</script>

<Card title={t.upkeep}>
  <Table
    label={t.upkeep}
    columns={[t.task, t.lastRun, t.outcome, t.nextRun, { label: common.actions, hidden: true, end: true }]}
    rows={tasksOf(status)}
  >
    {#snippet row({ kind, name, lead, ended, outcome, earlier, notRun })}
      {const schedule = $derived(schedules.data?.find((schedule) => schedule.kind === kind))}
      <td>
        <a href={linkThere('/jobs', { kind })}>{name}</a>
        <div class="muted small">{lead}</div>
      </td>
      <td><Time at={ended} otherwise={notRun ?? t.notRun} /></td>
      <td>
        {#if outcome}<Status tone={outcome[0] ? 'good' : 'error'} wraps>
            <Prose text={outcome[1]} />
          </Status>{:else}{common.none}{/if}
        {#if earlier}<div class="muted small"><Time at={earlier.ended} />: {earlier.text}</div>{/if}
      </td>
      <td>
        {#if !schedule}{common.unknown}
        {:else if schedule.when === 'off'}<span class="muted">{t.notScheduled}</span>
        {:else if schedule.paused || !schedule.next_run}<Badge tone="warning">{t.paused}</Badge>
        {:else}<Time at={schedule.next_run} />{/if}
      </td>
      <td class="end">
        <div class="row">
          {#if kind === 'gc'}<button class="small" onclick={() => attempt(dryRun)}>{t.gcPreview}</button>{/if}
          {#if schedule && !(kind === 'backup' && hasNoDestination)}
            <button class="small" aria-label={t.editKind(name)} onclick={() => (form = { schedule, isNow: false })}>
              {t.schedule}
            </button>
            <button class="small" aria-label={t.runKind(name)} onclick={() => run(schedule)}>{t.runNow}</button>
          {/if}
        </div>
      </td>
    {/snippet}
  </Table>
  <div class="stack tight">
    <div role="status">
      {#if preview}<Notice tone="info">{preview}</Notice>{/if}
    </div>
    {#if hasNoDestination}<Command label={t.backup.noDestination} text="portolan backup portolan-backup.tar" />{/if}
  </div>
</Card>

<!-- A run from here begins with an empty form: the schedule's parameters may delete images. -->
{#if form}<JobDialog {...form} given={form.isNow ? {} : undefined} onclose={() => (form = undefined)} />{/if}
