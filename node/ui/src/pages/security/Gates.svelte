<!-- The gates of a project with those of the mesh above it, or without a project the mesh's own. -->
<script lang="ts">
  import { api, type Api } from '@/api/client';
  import { confirm } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import type { May } from '@/frame/rights.svelte';
  import { link } from '@/frame/router.svelte';
  import { Card, Empty, Load, Notice, Status, Table, type Tone } from '@/parts';
  import common from '@text/frame';
  import words from '@text/security';
  import { entry } from '../images/json';
  import EnforceDialog from './EnforceDialog.svelte';
  import GateDialog from './GateDialog.svelte';
  import { gatePath, loadGates } from './security';

  let { project, may }: { project?: Api['Project']; may: May } = $props();

  type Gate = Api['GateInfo'];
  const t = words.gates;
  const TONES: Record<string, Tone> = { off: 'neutral', warn: 'warning', enforce: 'good' };
  const HARBOR_SWITCHES = ['prevent_vul', 'enable_content_trust', 'enable_content_trust_cosign'] as const;

  const projectId = $derived(project?.project_id);
  const own = resource(() => loadGates(projectId), { topics: ['access'] });
  const floor = resource(async () => (projectId === undefined ? [] : loadGates()), { topics: ['access'] });
  const switches = $derived(HARBOR_SWITCHES.filter((name) => project?.metadata?.[name] === 'true'));
  let draft = $state<{ of?: Gate }>();
  let enforced = $state<Gate>();

  const dryRunLink = ({ name }: Gate) =>
    link(project ? `/projects/${project.name}/dry-run` : '/security/dry-run', { gate: name });

  const remove = (gate: Gate) =>
    confirm({
      title: words.remove(gate.name),
      text: t.removeText,
      submit: common.delete,
      action: () => api.DELETE('/mesh/gates/{gate_id}', { params: gatePath(gate) }),
    });
</script>

{#snippet table(label: string, rows: Gate[], isOwn: boolean)}
  <Table
    {label}
    columns={[words.name, t.mode, t.rules, { label: common.actions, end: true, hidden: true }]}
    {rows}
    key={({ id }) => id}
  >
    {#snippet row(gate)}
      <td>
        {gate.name}
        {#if gate.description}<div class="muted small">{gate.description}</div>{/if}
      </td>
      <td><Status tone={entry(TONES, gate.mode) ?? 'neutral'}>{entry(t.modes, gate.mode) ?? gate.mode}</Status></td>
      <td>{t.summary(gate)}</td>
      <td class="end">
        <div class="row">
          <a class="button small" aria-label={words.dryRun.named(gate.name)} href={dryRunLink(gate)}>
            {words.dryRun.title}
          </a>
          {#if isOwn && may('metadata', 'update')}
            {#if gate.mode !== 'enforce'}
              <button class="small" aria-label={t.enforceNamed(gate.name)} onclick={() => (enforced = gate)}>
                {t.enforce}
              </button>
            {/if}
            <button class="small" aria-label={words.edit(gate.name)} onclick={() => (draft = { of: gate })}>
              {common.edit}
            </button>
          {/if}
          {#if isOwn && may('metadata', 'delete')}
            <button class="small" aria-label={words.remove(gate.name)} onclick={() => remove(gate)}>
              {common.delete}
            </button>
          {/if}
        </div>
      </td>
    {/snippet}
  </Table>
{/snippet}

{#if switches.length}<Notice tone="info">{t.switches(switches)}</Notice>{/if}
<Card title={project ? t.title : t.floor} lead={project ? t.lead : t.meshLead}>
  {#snippet actions()}
    {#if may('metadata', 'create')}<button class="primary" onclick={() => (draft = {})}>{t.create}</button>{/if}
  {/snippet}
  <Load from={own}>
    {#snippet children(gates)}
      {#if gates.length}{@render table(t.title, gates, true)}{:else}<Empty text={t.none} />{/if}
    {/snippet}
  </Load>
</Card>
<Load from={floor}>
  {#snippet children(gates)}
    {#if gates.length}<Card title={t.floor} lead={t.floorLead}>{@render table(t.floor, gates, false)}</Card>{/if}
  {/snippet}
</Load>

{#if draft}<GateDialog {projectId} gate={draft.of} onclose={() => (draft = undefined)} />{/if}
{#if enforced}<EnforceDialog project={project?.name} gate={enforced} onclose={() => (enforced = undefined)} />{/if}
