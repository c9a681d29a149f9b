<!-- The scanners that speak Harbor's adapter API. -->
<script lang="ts">
  import { allPages, api, type Api } from '@/api/client';
  import { attempt, confirm } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { Badge, Card, Empty, Load, Status, Table } from '@/parts';
  import common from '@text/frame';
  import words from '@text/security';
  import { there } from '../operations/site';
  import AdapterDialog from './AdapterDialog.svelte';

  type Scanner = Api['ScannerRegistration'];
  const t = words.scanners;
  const TONES = { healthy: 'good', unhealthy: 'error', unknown: 'neutral' } as const;
  const found = resource(
    async () => {
      const options = there();
      const all = await allPages((query) => api.GET('/scanners', { params: { query }, ...options }));
      return all.filter(({ built_in }) => !built_in);
    },
    { topics: ['access'], every: 15_000 },
  );
  let draft = $state<{ of?: Scanner }>();

  const test = ({ id, name }: Scanner) =>
    attempt(() => api.POST('/scanners/ping', { body: { id }, ...there() }), t.answers(name)).then(found.reload);

  const remove = ({ uuid, name }: Scanner) =>
    confirm({
      title: words.remove(name),
      text: t.removeText,
      submit: common.delete,
      action: () => api.DELETE('/scanners/{registration_id}', { params: { path: { registration_id: uuid } } }),
    });
</script>

<Card title={t.adapters} lead={t.adaptersLead}>
  {#snippet actions()}<button onclick={() => (draft = {})}>{t.create}</button>{/snippet}
  <Load from={found}>
    {#snippet children(rows)}
      {#if rows.length}
        <Table
          label={t.adapters}
          columns={[
            words.name,
            words.state,
            t.address,
            common.site,
            { label: common.actions, end: true, hidden: true },
          ]}
          {rows}
          key={({ id }) => id}
        >
          {#snippet row(scanner)}
            {const { name, description, disabled, adapter, version } = $derived(scanner)}
            {const health = $derived(
              scanner.health === 'healthy' || scanner.health === 'unhealthy' ? scanner.health : 'unknown',
            )}
            <td>
              {name}
              {#if scanner.is_default}<Badge tone="info">{t.isDefault}</Badge>{/if}
              {#if description}<div class="muted small">{description}</div>{/if}
            </td>
            <td>
              <Status tone={disabled ? 'neutral' : TONES[health]}>{disabled ? t.disabled : t.healths[health]}</Status>
              {#if adapter}<div class="muted small">{adapter} {version}</div>{/if}
            </td>
            <td><code>{scanner.url}</code></td>
            <td>{scanner.site || t.authorities}</td>
            <td class="end">
              <div class="row">
                <button class="small" aria-label={t.testNamed(name)} onclick={() => test(scanner)}>{t.test}</button>
                <button class="small" aria-label={words.edit(name)} onclick={() => (draft = { of: scanner })}>
                  {common.edit}
                </button>
                <button class="small" aria-label={words.remove(name)} onclick={() => remove(scanner)}>
                  {common.delete}
                </button>
              </div>
            </td>
          {/snippet}
        </Table>
      {:else}
        <Empty text={t.none} />
      {/if}
    {/snippet}
  </Load>
</Card>

{#if draft}<AdapterDialog scanner={draft.of} onclose={() => (draft = undefined)} />{/if}
