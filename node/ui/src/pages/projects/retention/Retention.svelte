<!-- The retention of a project: its rules, their dry run and runs, and its immutable tags. -->
<script lang="ts">
  import { api, body, type Api } from '@/api/client';
  import { resource } from '@/frame/resource.svelte';
  import type { May } from '@/frame/rights.svelte';
  import { Load } from '@/parts';
  import { projectPath } from '../project';
  import DefaultRules from './DefaultRules.svelte';
  import RetentionDryRun from './RetentionDryRun.svelte';
  import RetentionRuns from './RetentionRuns.svelte';
  import TagRules from './TagRules.svelte';

  let { project, may }: { project: Api['Project']; may: May } = $props();

  const name = $derived(project.name);
  const found = resource(
    async () => {
      if (!may('tag-retention', 'read')) return null;
      return body(api.GET('/projects/{project_name_or_id}/default-retention', { params: projectPath(name) }));
    },
    { topics: ['access'], every: 15_000 },
  );
  const defaults = $derived(found.data?.rules.length ? found.data : undefined);
  // The runs of a project have its id, whichever rules they follow.
  const policy = $derived(defaults ? String(project.project_id) : project.metadata?.retention_id);
  const rules = $state({ retention: '', immutable: '' });
  let runs = $state(0);
</script>

<Load from={found}>
  {#snippet children()}{#if defaults}<DefaultRules {defaults} />{/if}{/snippet}
</Load>
<TagRules kind="retention" project={project.name} {may} onload={(text) => (rules.retention = text)} />
{#if policy}
  <!-- A dry run of earlier rules, or from before a run, would mislead. -->
  {#key rules.retention + rules.immutable + JSON.stringify(defaults?.rules) + runs}<RetentionDryRun
      project={project.name}
    />{/key}
  <RetentionRuns {project} {policy} {may} defaultSchedule={defaults?.schedule} onstarted={() => runs++} />
{/if}
{#if may('immutable-tag', 'list')}<TagRules
    kind="immutable"
    project={project.name}
    {may}
    onload={(text) => (rules.immutable = text)}
  />{/if}
