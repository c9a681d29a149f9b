<!-- Shows what a gate would refuse, and then enforces it. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { setQuery } from '@/frame/router.svelte';
  import { FormDialog, SitePicker } from '@/parts';
  import words from '@text/security';
  import { dryRun } from './dryRun.svelte';
  import DryRunResult from './DryRunResult.svelte';
  import { changeGate } from './security';

  let { project, gate, onclose }: { project?: string; gate: Api['GateInfo']; onclose: () => void } = $props();

  const t = words.gates;
  const run = dryRun(() => ({ project, gate: gate.name }));

  async function enforce() {
    const before = gate;
    await changeGate(before, { mode: 'enforce' });
    notify(t.enforced(before.name), () => changeGate(before, { mode: before.mode }));
  }

  function close() {
    onclose();
    setQuery({ site: '', 'run-page': '' });
  }
</script>

<FormDialog
  title={t.enforceNamed(gate.name)}
  submit={t.enforce}
  wide
  danger={run.result.refused > 0}
  disabled={run.result.isRunning}
  action={enforce}
  onclose={close}
>
  <p>{t.enforceText}</p>
  <SitePicker />
  <DryRunResult {run} />
</FormDialog>
