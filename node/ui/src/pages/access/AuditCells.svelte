<!-- The cells of one entry of the audit log. An entry of the fleet's list also has its site and its changes. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { count } from '@/frame/format';
  import { Badge, Copy, Status, Time } from '@/parts';
  import t from '@text/audit';

  let { entry }: { entry: Api['AuditLogExt'] & Partial<Api['FleetAuditEntry']> } = $props();

  const MAX_UNFOLDED = 2;
  /** The names of a new or deleted image stand beside it, and the id of a membership tells nobody anything. */
  const isRepeated = ({ field, old, new: value }: Api['FieldChange']) =>
    (old == null || value == null) &&
    (entry.digest ? ['digest', 'tags'].includes(field) : entry.resource_type === 'member' && field === 'id');
  const changes = $derived((entry.changes ?? []).filter((change) => !isRepeated(change)));
  const shortened = (resource: string) => resource.replace(/(sha\d+:[0-9a-f]{12})[0-9a-f]{52,}/g, '$1…');

  function operationOf({ operation, resource_type }: Api['AuditLogExt']): string {
    if (operation === 'create') return ['artifact', 'blob'].includes(resource_type) ? t.push : t.create;
    return t.operations.get(operation) ?? operation;
  }

  const short = $derived(shortened(entry.resource));
  const otherNames = $derived(
    [...(entry.tags ?? []), entry.digest].filter(
      (name): name is string => !!name && entry.resource.replace(/^[^:@]*[:@]/, '') !== name,
    ),
  );
  const showsProject = $derived(
    entry.resource_type === 'project'
      ? entry.resource === entry.project
      : entry.resource.startsWith(`${entry.project}/`),
  );

  function format(value: unknown): string {
    if (Array.isArray(value) && value.length && value.every((item) => typeof item === 'string'))
      return shortened(value.join(', '));
    return shortened(value && typeof value === 'string' ? value : JSON.stringify(value));
  }
</script>

{#snippet differences()}
  {#each changes as change, index (index)}
    <div class="small change">
      <span class="muted">{change.field}:</span>
      {change.old == null ? t.unset : format(change.old)} →
      <strong>{change.new == null ? t.unset : format(change.new)}</strong>
    </div>
  {/each}
{/snippet}

<td class="small when"><Time at={entry.op_time} exact /></td>
{#if entry.site !== undefined}<td>
    <span class="nowrap">{entry.site}</span>
    {#if entry.suspect}<span title={t.suspectText}><Badge tone="error">{t.suspect}</Badge></span>{/if}
  </td>{/if}
<td title={entry.address}>{entry.username}</td>
<td>
  {entry.count && entry.count > 1 ? t.repeated(operationOf(entry), count(entry.count)) : operationOf(entry)}
  <span class="muted">{entry.resource_type.replaceAll('_', ' ')}</span>
</td>
<td>
  <div class="row tight">
    <code title={entry.resource}>{short}</code>
    {#if short !== entry.resource}<Copy text={entry.resource} />{/if}
    {#if entry.project && !showsProject}<span class="muted small">{t.inProject(entry.project)}</span>{/if}
  </div>
  {#if otherNames.length}<div class="muted small change">{shortened(otherNames.join(', '))}</div>{/if}
  {#if changes.length > MAX_UNFOLDED}
    <details><summary class="small">{t.values(changes.length)}</summary>{@render differences()}</details>
  {:else}{@render differences()}{/if}
</td>
<td class={{ minor: entry.operation_result }}>
  {#if entry.operation_result}
    <Status tone="good">{t.done}</Status>
  {:else}
    <Status tone="error">{t.refused}</Status>
    <div class="muted small reason">{entry.reason}</div>
  {/if}
</td>

<style>
  .change {
    overflow-wrap: anywhere;
  }
  .reason {
    max-width: 22rem;
    white-space: normal;
    overflow-wrap: anywhere;
  }
  @media (40rem < width < 70rem) {
    .when :global(time) {
      white-space: normal;
    }
  }
</style>
