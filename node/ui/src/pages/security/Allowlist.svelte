<!-- The vulnerabilities that Harbor's setting `prevent_vul` ignores: in one project, or without one the system's list. -->
<script lang="ts">
  import { api, body, type Api } from '@/api/client';
  import { withListChanges } from '@/frame/changes';
  import { now } from '@/frame/clock.svelte';
  import { dateTime } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { session } from '@/frame/session.svelte';
  import { Badge, Card, Check, Empty, Field, FormDialog, Load, Notice } from '@/parts';
  import common from '@text/frame';
  import words from '@text/security';
  import { projectPath } from '../projects/project';

  let { project, mayEdit }: { project?: Api['Project']; mayEdit: boolean } = $props();

  const t = words.allowlist;
  const system = resource(async () => (session.user ? body(api.GET('/system/CVEAllowlist')) : null), {
    topics: ['access'],
  });
  const usesSystem = $derived(!!project && project.metadata?.reuse_sys_cve_allowlist !== 'false');
  const own = $derived(project ? project.cve_allowlist : system.data);
  let form = $state<{ usesSystem: boolean; ids: string; until: string }>();

  type List = Api['CveAllowlist'] | null | undefined;
  const idsOf = (list: List) => list?.items?.flatMap(({ cve_id }) => cve_id ?? []) ?? [];
  const endOf = (list: List) => Math.max(list?.expires_at ?? 0, 0) * 1000;
  // An end at midnight belongs to the day before it.
  const lastDay = $derived(endOf(own) ? new Date(endOf(own) - 1).toISOString().slice(0, 10) : '');

  let initial = { usesSystem: false, ids: [] as string[], until: '' };

  function edit() {
    initial = { usesSystem, ids: idsOf(own), until: lastDay };
    form = { ...initial, ids: initial.ids.join('\n') };
  }

  async function save() {
    const { usesSystem, ids, until } = form!;
    const end = until ? Date.parse(until) / 1000 + 86_400 : null;
    const list = {
      items: withListChanges(idsOf(own), initial.ids, ids.match(/[^\s,;]+/g) ?? []).map((cve_id) => ({ cve_id })),
      expires_at: until === initial.until ? own?.expires_at : end,
    };
    if (!project) return api.PUT('/system/CVEAllowlist', { body: list });
    const metadata = usesSystem === initial.usesSystem ? undefined : { reuse_sys_cve_allowlist: String(usesSystem) };
    const change = { cve_allowlist: list, metadata };
    return api.PUT('/projects/{project_name_or_id}', { params: projectPath(project.name), body: change });
  }
</script>

<Card title={t.title} lead={project ? (usesSystem ? t.systemLead : t.ownLead) : t.lead}>
  {#snippet actions()}
    {#if mayEdit && system.data}
      <button onclick={edit}>{t.edit}</button>
    {/if}
  {/snippet}
  <Load from={system}>
    {#snippet children(ofSystem)}
      {const list = $derived(usesSystem ? ofSystem : own)}
      {const end = $derived(endOf(list))}
      {#if idsOf(list).length}
        <div class="row">
          {#each idsOf(list) as id, index (index)}<Badge>{id}</Badge>{/each}
        </div>
        {#if end > now()}
          <p class="muted small">{t.ends(dateTime(end))}</p>
        {:else if end}
          <Notice tone="warning">{t.ended(dateTime(end))}</Notice>
        {/if}
      {:else if list}
        <Empty text={t.none} />
      {/if}
    {/snippet}
  </Load>
</Card>

{#if form}
  <FormDialog title={t.edit} submit={common.save} action={save} onclose={() => (form = undefined)}>
    {#if project}<Check label={t.useSystem} bind:checked={form.usesSystem} />{/if}
    {#if !form.usesSystem}
      <Field label={t.ids} hint={t.idsHint} rows={6} field="ids" bind:value={form.ids} />
      <Field label={t.until} hint={t.untilHint} type="date" field="until" bind:value={form.until} />
    {/if}
  </FormDialog>
{/if}
