<!-- A project, with the tabs that the user may see. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { bytes } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { projectRights } from '@/frame/rights.svelte';
  import { link } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Badge, Load, Meter, Page, Tabs } from '@/parts';
  import t from '@text/projects';
  import ProjectAudit from '../access/ProjectAudit.svelte';
  import ProjectMembers from '../access/ProjectMembers.svelte';
  import ProjectRobots from '../access/ProjectRobots.svelte';
  import Policies from '../replication/Policies.svelte';
  import Allowlist from '../security/Allowlist.svelte';
  import Exceptions from '../security/Exceptions.svelte';
  import ExportFindings from '../security/ExportFindings.svelte';
  import FindingSearch from '../security/FindingSearch.svelte';
  import Gates from '../security/Gates.svelte';
  import PendingTags from '../security/PendingTags.svelte';
  import Signers from '../security/Signers.svelte';
  import LabelList from './LabelList.svelte';
  import { isCache, isPublic, loadProject, projectPath } from './project';
  import Repositories from './Repositories.svelte';
  import Retention from './retention/Retention.svelte';
  import Settings from './Settings.svelte';
  import Webhooks from './Webhooks.svelte';

  let { project: name }: { project: string } = $props();

  const found = resource(
    async () => {
      const [project, { quota }] = await Promise.all([
        loadProject(name),
        body(api.GET('/projects/{project_name_or_id}/summary', { params: projectPath(name) })),
      ]);
      return { project, quota: quota && { used: quota.used.storage, limit: quota.hard.storage } };
    },
    { topics: ['access', 'images'] },
  );
  const may = projectRights(() => found.data?.project.project_id);
</script>

<Page title={name} trail={[{ label: t.title, href: link('/projects') }]}>
  {#snippet badges()}
    {const project = $derived(found.data?.project)}
    {#if project}
      <Badge tone={isPublic(project) ? 'info' : 'neutral'}>{isPublic(project) ? t.public : t.private}</Badge>
      {#if isCache(project)}<Badge>{t.cacheOf(project.registries ?? [])}</Badge>{/if}
    {/if}
  {/snippet}
  {#snippet actions()}
    {const quota = $derived(found.data?.quota)}
    {#if quota && quota.limit > 0}
      <Meter value={quota.used} max={quota.limit} text={t.usedOf(bytes(quota.used), bytes(quota.limit))} />
    {:else if quota?.used}
      <span class="muted">{t.used(bytes(quota.used))}</span>
    {/if}
  {/snippet}
  <Load from={found}>
    {#snippet children({ project, quota })}
      <Tabs
        tabs={{
          repositories: t.tabs.repositories,
          replication: session.isAdmin && t.tabs.replication,
          findings: may('artifact-addition', 'read') && t.tabs.findings,
          gates: may('metadata', 'read') && t.tabs.gates,
          signers: may('metadata', 'read') && t.tabs.signers,
          retention: !isCache(project) && may('tag-retention', 'list') && t.tabs.retention,
          members: may('member', 'list') && t.tabs.members,
          robots: may('robot', 'list') && t.tabs.robots,
          settings: may('project', 'update') && t.tabs.settings,
          labels: may('label', 'list') && t.tabs.labels,
          webhooks: may('notification-policy', 'list') && t.tabs.webhooks,
          audit: may('log', 'list') && t.tabs.audit,
        }}
        sections={{
          [t.sections.security]: ['findings', 'gates', 'signers'],
          [t.sections.access]: ['members', 'robots', 'audit'],
          [t.sections.settings]: ['settings', 'labels', 'webhooks'],
        }}
      >
        {#snippet children(tab)}
          {#if tab === 'findings'}
            <FindingSearch project={name}>
              {#snippet actions()}{#if may('export-cve', 'create')}<ExportFindings {project} />{/if}{/snippet}
            </FindingSearch>
          {:else if tab === 'gates'}
            <Gates {project} {may} />
            <PendingTags project={name} {may} />
            <Exceptions project={name} {may} />
            {#if project.metadata?.prevent_vul === 'true'}<Allowlist
                {project}
                mayEdit={may('project', 'update')}
              />{/if}
          {:else if tab === 'signers'}
            <Signers {project} {may} />
          {:else if tab === 'replication'}
            <Policies project={name} />
          {:else if tab === 'retention'}
            <Retention {project} {may} />
          {:else if tab === 'members'}
            <ProjectMembers {project} />
          {:else if tab === 'robots'}
            <ProjectRobots {project} />
          {:else if tab === 'labels'}
            <LabelList {project} {may} />
          {:else if tab === 'webhooks'}
            <Webhooks {project} {may} />
          {:else if tab === 'audit'}
            <ProjectAudit {project} />
          {:else if tab === 'settings'}
            <Settings {project} limit={quota?.limit ?? -1} {may} />
          {:else}
            {#if may('artifact', 'list')}<PendingTags project={name} {may} />{/if}
            <Repositories {project} {may} />
          {/if}
        {/snippet}
      </Tabs>
    {/snippet}
  </Load>
</Page>
