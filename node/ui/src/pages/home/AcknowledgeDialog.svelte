<!-- Acknowledges problems, or marks sites as closed, until a time. -->
<script lang="ts" module>
  import { api } from '@/api/client';
  import { attempt, notify } from '@/frame/feedback.svelte';
  import { dayAndTime, someOf } from '@/frame/format';
  import t from '@text/problems';

  export const reopen = (sites: string[]) =>
    attempt(() => api.POST('/mesh/closed-sites/reopen', { body: { sites } }), t.reopened(someOf(sites)));
</script>

<script lang="ts">
  import { now } from '@/frame/clock.svelte';
  import { Field, FormDialog } from '@/parts';

  interface Props {
    /** The sites to close. Without them, `problems` are acknowledged. */
    sites?: string[];
    /** Ids, or a kind for all its problems. */
    problems?: string[];
    summary?: string;
    onclose: () => void;
  }
  let { sites, problems = [], summary, onclose }: Props = $props();

  /** The local time after some hours, as an input takes it. */
  function after(hours: number): string {
    const time = new Date(now() + hours * 3_600_000);
    return new Date(+time - time.getTimezoneOffset() * 60_000).toISOString().slice(0, 16);
  }

  let end = $state(after(7 * 24));
  let note = $state('');

  async function save() {
    const until = Date.parse(end);
    if (sites) await api.POST('/mesh/closed-sites/close', { body: { sites, until, note } });
    else await api.POST('/mesh/problems/acknowledge', { body: { problems, until, note } });
    notify(t.saved(!!sites, dayAndTime(until)));
  }
</script>

<FormDialog title={sites ? t.close : t.acknowledge} submit={sites ? t.close : t.acknowledge} action={save} {onclose}>
  <strong>{sites ? someOf(sites, 8) : summary}</strong>
  <p class="muted">{sites ? t.closeText : t.acknowledgeText}</p>
  <Field label={t.until} type="datetime-local" required bind:value={end} />
  <div class="row tight">
    {#each Object.entries(t.hours) as [hours, label] (hours)}
      <button type="button" class="small" onclick={() => (end = after(Number(hours)))}>{label}</button>
    {/each}
  </div>
  <Field label={t.note} hint={t.noteHint} bind:value={note} />
</FormDialog>
