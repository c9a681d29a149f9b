<!-- One site: what is wrong there, what it lacks, and its removal. -->
<script lang="ts">
  import { api } from '@/api/client';
  import { listChanges } from '@/frame/changes';
  import { confirm, notify } from '@/frame/feedback.svelte';
  import { dayAndTime } from '@/frame/format';
  import { address, link } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Badge, Card, Empty, Field, FormDialog, Load, Notice, Page, Tabs } from '@/parts';
  import common from '@text/frame';
  import t from '@text/mesh';
  import words from '@text/problems';
  import AcknowledgeDialog, { reopen } from '../home/AcknowledgeDialog.svelte';
  import Activity from '../home/Activity.svelte';
  import EndedProblems from '../home/EndedProblems.svelte';
  import Problems from '../home/Problems.svelte';
  import { changedFields } from '../security/security';
  import ImagesInUse from './inUse/ImagesInUse.svelte';
  import { labelWords, parseLabels, wordsOf } from './labels';
  import MissingImages from './MissingImages.svelte';
  import RemoveDialog from './RemoveDialog.svelte';
  import RenameDialog from './RenameDialog.svelte';
  import RevokeDialog from './RevokeDialog.svelte';
  import SiteFacts from './SiteFacts.svelte';
  import SiteLog from './SiteLog.svelte';
  import { isMember, judged, shownState, watchProblems, watchSiteList, type JudgedSite } from './sites';

  let { name }: { name: string } = $props();

  const mesh = watchSiteList();
  const problems = watchProblems();
  // A removed site's name may have passed to another. Removed ones come last, and are told apart by `node`.
  const namesakes = $derived(judged(mesh.data?.sites.filter(({ site }) => site === name)));
  const site = $derived(namesakes.find(({ node }) => node === address.value('node')) ?? namesakes.at(0));
  const isReachable = $derived(!!site && isMember(site) && site.state !== 'offline' && site.state !== 'expired');

  let labels = $state<string>();
  let projects = $state<string>();
  let isRenaming = $state(false);
  let isClosing = $state(false);
  let isRemoving = $state(false);
  let revoked = $state<string>();

  /** The site as it was when a form was opened. */
  let edited: JudgedSite;

  async function saveLabels() {
    // An empty value removes a label.
    const removed = Object.fromEntries(Object.keys(edited.labels).map((label) => [label, '']));
    const changed = changedFields(edited.labels, { ...removed, ...parseLabels(labels!) }) as Record<string, string>;
    if (Object.keys(changed).length) await api.POST('/mesh/labels', { body: { site: name, labels: changed } });
    notify(t.labelsSaved);
  }

  async function saveProjects() {
    const [before, after] = [edited.projects!, wordsOf(projects!)];
    // A single project can't be taken out of a pattern.
    const change = before.some((it) => it.includes('*')) ? { projects: after } : listChanges(before, after);
    if (after.join() !== before.join()) await api.POST('/mesh/site-projects', { body: { site: name, ...change } });
    notify(t.projectsSaved);
  }

  function suspend() {
    const action = () => api.POST('/mesh/suspensions', { body: { site: name } });
    confirm({ title: t.suspendTitle(name), text: t.suspendText, submit: t.suspend, typed: name, action });
  }
</script>

<Page title={name} trail={[{ label: t.title, href: link('/mesh') }]}>
  {#snippet badges()}
    {#if site}<Badge tone={site.tone}>{t.states[shownState(site)]}</Badge>{/if}
    {#if site?.standing === 'suspended'}<Badge tone="warning">{t.suspended}</Badge>{/if}
    {#if site?.here}<Badge tone="info">{t.here}</Badge>{/if}
    {#if site?.authority}<Badge>{t.authority}</Badge>{/if}
  {/snippet}
  {#snippet actions()}
    {#if session.isAdmin && site && site.standing !== 'ended' && (!site.here || site.authority)}
      <button onclick={() => ([edited, labels] = [site, labelWords(site.labels).join(' ')])}>{t.editLabels}</button>
      {#if site.projects && !site.authority}<button
          onclick={() => ([edited, projects] = [site, site.projects!.join(' ')])}
        >
          {t.editProjects}
        </button>{/if}
      <button onclick={() => (isRenaming = true)}>{t.rename}</button>
      {#if session.info?.authority && !site.here && !site.closed}<button onclick={() => (isClosing = true)}>
          {words.close}
        </button>{/if}
    {/if}
    {#if session.isAdmin && site && !site.here}
      {#if site.standing !== 'ended'}
        <button onclick={() => (isRemoving = true)}>{t.remove}</button>
        {#if site.authority && site.standing === 'in'}<button class="danger" onclick={suspend}>{t.suspend}</button>{/if}
      {/if}
      <button class="danger" onclick={() => (revoked = site.standing === 'ended' ? site.node : name)}>
        {site.removal?.revoked ? t.revokeAgain : t.revoke}
      </button>
    {/if}
  {/snippet}
  <Load from={mesh}>
    {#if site}
      {#if site.closed}
        <Notice tone="neutral">
          {words.by(true, site.closed.by, dayAndTime(site.closed.until))}
          {site.closed.note}
          {#snippet action()}{#if session.isAdmin && session.info?.authority}<button
                class="small"
                onclick={() => reopen([name])}
              >
                {words.reopen}
              </button>{/if}{/snippet}
        </Notice>
      {/if}
      <Tabs
        keep={['node']}
        tabs={{
          ...t.siteTabs,
          use: isMember(site) && t.siteTabs.use,
          missing: isMember(site) && t.siteTabs.missing,
          activity: isReachable && t.siteTabs.activity,
          log: session.isAdmin && isReachable && t.siteTabs.log,
        }}
      >
        {#snippet children(tab)}
          {#if tab === 'overview'}
            {#if site.state !== 'removed' && problems.data?.problems.some((it) => it.site === name)}
              <Problems found={problems.data} site={name} />
            {:else if site.troubles.length}
              <Notice tone={site.tone}>{site.troubles.join(', ')}</Notice>
            {/if}
            {#if session.info?.authority && isMember(site)}
              <Card title={words.history.ofSite}><EndedProblems site={name} /></Card>
            {/if}
            <SiteFacts {site} {isReachable} />
          {:else if tab === 'use'}
            <ImagesInUse {site} {isReachable} />
          {:else if tab === 'missing'}
            <MissingImages site={name} />
          {:else if tab === 'log'}
            <SiteLog site={name} />
          {:else}
            <Activity {site} />
          {/if}
        {/snippet}
      </Tabs>
    {:else}
      <Empty text={t.noSuchSite} />
    {/if}
  </Load>
</Page>

{#if labels !== undefined}
  <FormDialog title={t.editLabels} submit={common.save} action={saveLabels} onclose={() => (labels = undefined)}>
    <Field label={t.labels} hint={t.labelsHint} bind:value={labels} />
  </FormDialog>
{/if}
{#if projects !== undefined}
  <FormDialog title={t.editProjects} submit={common.save} action={saveProjects} onclose={() => (projects = undefined)}>
    <Field label={t.receives} hint={t.editProjectsHint} required bind:value={projects} />
    <p>{t.editProjectsText}</p>
  </FormDialog>
{/if}
{#if isRenaming}<RenameDialog site={name} onclose={() => (isRenaming = false)} />{/if}
{#if isClosing}<AcknowledgeDialog sites={[name]} onclose={() => (isClosing = false)} />{/if}
{#if isRemoving}<RemoveDialog {name} onclose={() => (isRemoving = false)} />{/if}
{#if revoked}<RevokeDialog {name} target={revoked} onclose={() => (revoked = undefined)} />{/if}
