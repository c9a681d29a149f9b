<!-- Runs a job, or sets its schedule. The fields are those that the node describes for the kind. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { api, type Api } from '@/api/client';
  import { Field, FormDialog, Notice } from '@/parts';
  import common from '@text/frame';
  import t from '@text/operations';
  import JobInput from './JobInput.svelte';
  import { isGiven, type JobParameters } from './parameters';
  import { startJob, there } from './site';

  interface Props {
    schedule: Api['JobSchedule'];
    /** Whether the job runs now. Otherwise its schedule is saved. */
    isNow: boolean;
    /** The first values of the form. Default: those of the schedule. */
    given?: JobParameters;
    onclose: () => void;
  }
  let { schedule, isNow, given, onclose }: Props = $props();

  const { kind, summary, fields, ...stored } = untrack(() => schedule);
  const initial = untrack(() => given ?? stored.parameters);
  // Parameters without a field, such as those of a Harbor client, stay as they are.
  const values = $state<JobParameters>({ ...initial });
  let when = $state(stored.when);

  const isOff = $derived(!isNow && when.trim() === 'off');
  const used = $derived(fields?.filter(({ name }) => isGiven(values[name])) ?? []);
  const isHarmless = $derived(isOff || used.some(({ input }) => input === 'dry_run'));
  const warnings = $derived(isHarmless ? [] : used.flatMap(({ warning }) => warning ?? []));

  function submit() {
    const entries = Object.entries(values).filter(([, value]) => isGiven(value));
    const parameters = Object.fromEntries(
      entries.map(([name, value]) => [name, typeof value === 'string' ? value.trim() : value]),
    );
    if (isNow) return startJob({ kind, parameters });
    // The node checks all parameters that it gets, and a schedule must be able to end without them.
    const isUntouched = JSON.stringify(values) === JSON.stringify(initial);
    return api.PUT('/mesh/job-schedules/{job_kind}', {
      params: { path: { job_kind: kind } },
      body: { when: when.trim(), parameters: isOff && isUntouched ? undefined : parameters },
      ...there(),
    });
  }
</script>

<FormDialog
  title={isNow ? t.runTitle(kind) : t.editKind(kind)}
  submit={isNow ? t.runNow : common.save}
  danger={warnings.length > 0}
  action={submit}
  {onclose}
>
  <p>{summary}.</p>
  {#if !isNow}<Field label={t.schedule} hint={t.scheduleHint} bind:value={when} required />{/if}
  {#each fields ?? [] as field (field.name)}
    <JobInput {field} required={field.required && !isOff} bind:value={values[field.name]} />
  {/each}
  {#if !fields}<Notice tone="warning">{t.noFields}</Notice>{/if}
  {#each warnings as warning (warning)}<Notice tone="warning">{warning}</Notice>{/each}
</FormDialog>
