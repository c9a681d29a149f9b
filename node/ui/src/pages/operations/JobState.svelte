<!-- The state of a job, with its progress while it runs. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { bytes, count } from '@/frame/format';
  import { Meter, Prose, Status } from '@/parts';
  import t from '@text/operations';

  let { job }: { job: Api['JobInfo'] } = $props();

  const tones = {
    waiting: 'neutral',
    running: 'info',
    succeeded: 'good',
    failed: 'error',
    stopped: 'warning',
  } as const;
  const state = $derived(job.state ?? 'waiting');
</script>

<Status tone={tones[state]}>{job.stop_requested && !job.ended ? t.stopping : t.states[state]}</Status>
{#if state === 'running' && job.progress}
  {const { done, total, unit } = $derived(job.progress)}
  <div class="muted small">
    <Meter
      value={done}
      max={total ?? 0}
      warns={false}
      text={unit === 'bytes' ? bytes(done) : t.progress(count(done), total ? count(total) : undefined, unit)}
    />
  </div>
{/if}
{#if job.error}<div class="muted small"><Prose text={job.error} /></div>{/if}
