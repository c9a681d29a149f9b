<!-- The actions on a selection of sites. A dialog keeps the sites that it was opened for. -->
<script lang="ts">
  import { api, at, body, repositoryPath } from '@/api/client';
  import { bytes } from '@/frame/format';
  import { joinImage, readImage } from '@/frame/imageName';
  import { session } from '@/frame/session.svelte';
  import { Field } from '@/parts';
  import words from '@text/mesh';
  import problems from '@text/problems';
  import AcknowledgeDialog, { reopen } from '../home/AcknowledgeDialog.svelte';
  import EachSiteDialog from './EachSiteDialog.svelte';
  import { parseLabels, wordsOf } from './labels';
  import type { JudgedSite } from './sites';

  let { sites }: { sites: JudgedSite[] } = $props();

  const t = words.each;
  const EMPTY = { labels: '', added: '', removed: '', image: '' };
  let asked = $state<{ action: keyof typeof actions | 'close'; names: string[] }>();
  let form = $state(EMPTY);
  const closed = $derived(sites.filter(({ closed }) => closed).map(({ site }) => site));

  /** Each reads the form, and returns the work for one site. */
  const actions = {
    label() {
      // An empty value removes a label.
      const removed = Object.fromEntries(wordsOf(form.removed).map((name) => [name, '']));
      const labels = { ...removed, ...parseLabels(form.labels) };
      return (site: string) => api.POST('/mesh/labels', { body: { site, labels } }).then(() => t.saved);
    },
    projects() {
      const change = { add: wordsOf(form.added), remove: wordsOf(form.removed) };
      return (site: string) => api.POST('/mesh/site-projects', { body: { site, ...change } }).then(() => t.saved);
    },
    async prefetch() {
      const image = joinImage(await readImage(form.image, 'image'));
      const params = { path: { project_name_or_id: repositoryPath(image).project_name }, query: { image } };
      return async (site: string) => {
        const report = await body(api.POST('/mesh/projects/{project_name_or_id}/prefetch', { params, ...at(site) }));
        return t.stored(bytes(report.bytes));
      };
    },
    gc: () => (site: string) => api.POST('/mesh/jobs', { body: { kind: 'gc' }, ...at(site) }).then(() => t.started),
  };

  function ask(action: NonNullable<typeof asked>['action']) {
    [asked, form] = [{ action, names: sites.map(({ site }) => site) }, { ...EMPTY }];
  }
  const onclose = () => (asked = undefined);
</script>

{#if sites.length}
  <div class="row">
    {#each ['label', 'projects', 'prefetch', 'gc'] as const as action (action)}
      <button class="small" onclick={() => ask(action)}>{t.actions[action]}</button>
    {/each}
    {#if session.info?.authority}
      <button class="small" onclick={() => ask('close')}>{problems.close}</button>
      {#if closed.length}<button class="small" onclick={() => reopen(closed)}>{problems.reopen}</button>{/if}
    {/if}
  </div>
{/if}

{#if asked?.action === 'close'}
  <AcknowledgeDialog sites={asked.names} {onclose} />
{:else if asked}
  <EachSiteDialog title={t.actions[asked.action]} names={asked.names} prepare={actions[asked.action]} {onclose}>
    {#if asked.action === 'label'}
      <Field label={t.set} hint={t.setHint} required={!form.removed} bind:value={form.labels} />
      <Field label={t.unset} hint={t.unsetHint} pattern="[^=]*" bind:value={form.removed} />
    {:else if asked.action === 'projects'}
      <Field label={words.addProjects} hint={words.editProjectsHint} required={!form.removed} bind:value={form.added} />
      <Field label={words.removeProjects} hint={words.editProjectsText} bind:value={form.removed} />
    {:else if asked.action === 'prefetch'}
      <Field label={words.image} hint={t.imageHint} required pattern=".+/.+" field="image" bind:value={form.image} />
    {:else}
      <p>{t.gcText}</p>
    {/if}
  </EachSiteDialog>
{/if}
