<!-- The trusted signers of a project with those of the mesh, or without a project the mesh's own. -->
<script lang="ts">
  import { api, type Api } from '@/api/client';
  import { attempt, confirm, notify } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import type { May } from '@/frame/rights.svelte';
  import { Card, Command, Empty, Load, Status, Table } from '@/parts';
  import common from '@text/frame';
  import words from '@text/security';
  import { entry } from '../images/json';
  import { changeSigner, loadSigners, shortened, signerPath } from './security';
  import SignerDialog from './SignerDialog.svelte';

  let { project, may }: { project?: Api['Project']; may: May } = $props();

  type Signer = Api['TrustEntryInfo'];
  const t = words.signers;
  const projectId = $derived(project?.project_id);
  const own = resource(() => loadSigners(projectId), { topics: ['access'] });
  const floor = resource(async () => (projectId === undefined ? [] : loadSigners()), { topics: ['access'] });
  let draft = $state<{ of?: Signer }>();

  const restore = (signer: Signer) => changeSigner(signer, { revoked: false });

  const revoke = (signer: Signer) =>
    confirm({
      title: t.revokeNamed(signer.name),
      text: t.revokeText,
      submit: t.revoke,
      async action() {
        await changeSigner(signer, { revoked: true });
        notify(t.wasRevoked(signer.name), () => restore(signer));
      },
    });

  const remove = (signer: Signer) =>
    confirm({
      title: words.remove(signer.name),
      text: t.removeText,
      submit: common.delete,
      action: () => api.DELETE('/mesh/trust-entries/{trust_entry_id}', { params: signerPath(signer) }),
    });
</script>

{#snippet table(label: string, rows: Signer[], isOwn: boolean)}
  <Table
    {label}
    columns={[words.name, words.state, t.signer, t.purpose, { label: common.actions, end: true, hidden: true }]}
    {rows}
    key={({ id }) => id}
  >
    {#snippet row(signer)}
      {const { name, description, revoked, summary, purposes } = $derived(signer)}
      <td>
        {name}
        {#if description}<div class="muted small">{description}</div>{/if}
      </td>
      <td><Status tone={revoked ? 'error' : 'good'}>{revoked ? t.revoked : t.active}</Status></td>
      <td><code title={summary}>{shortened(summary)}</code></td>
      <td>{purposes.map((purpose) => entry(t.purposes, purpose) ?? purpose).join(', ')}</td>
      <td class="end">
        {#if isOwn}
          <div class="row">
            {#if may('metadata', 'update')}
              <button class="small" aria-label={words.edit(name)} onclick={() => (draft = { of: signer })}>
                {common.edit}
              </button>
              <button
                class="small"
                aria-label={revoked ? t.restoreNamed(name) : t.revokeNamed(name)}
                onclick={() => (revoked ? attempt(() => restore(signer), t.wasRestored(name)) : revoke(signer))}
              >
                {revoked ? t.restore : t.revoke}
              </button>
            {/if}
            {#if may('metadata', 'delete')}
              <button class="small" aria-label={words.remove(name)} onclick={() => remove(signer)}>
                {common.delete}
              </button>
            {/if}
          </div>
        {/if}
      </td>
    {/snippet}
  </Table>
{/snippet}

<Card title={t.title} lead={project ? t.lead : t.meshLead}>
  {#snippet actions()}
    {#if may('metadata', 'create')}<button class="primary" onclick={() => (draft = {})}>{t.create}</button>{/if}
  {/snippet}
  <Load from={own}>
    {#snippet children(signers)}
      {#if signers.length}
        {@render table(t.title, signers, true)}
      {:else}
        <Empty text={t.none}><Command label={t.makeKey} text="cosign generate-key-pair" /></Empty>
      {/if}
    {/snippet}
  </Load>
</Card>
<Load from={floor}>
  {#snippet children(signers)}
    {#if signers.length}<Card title={t.floor} lead={t.floorLead}>{@render table(t.floor, signers, false)}</Card>{/if}
  {/snippet}
</Load>

{#if draft}<SignerDialog {projectId} signer={draft.of} onclose={() => (draft = undefined)} />{/if}
