<!-- The retention of a project: its rules, their dry run and runs, and its immutable tags. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import type { May } from '@/frame/rights.svelte';
  import RetentionDryRun from './RetentionDryRun.svelte';
  import RetentionRuns from './RetentionRuns.svelte';
  import TagRules from './TagRules.svelte';

  let { project, may }: { project: Api['Project']; may: May } = $props();

  const policy = $derived(project.metadata?.retention_id);
  const rules = $state({ retention: '', immutable: '' });
  let runs = $state(0);
</script>

<TagRules kind="retention" project={project.name} {may} onload={(text) => (rules.retention = text)} />
{#if policy}
  <!-- A dry run of earlier rules, or from before a run, would mislead. -->
  {#key rules.retention + rules.immutable + runs}<RetentionDryRun project={project.name} />{/key}
  <RetentionRuns {project} {policy} {may} onstarted={() => runs++} />
{/if}
{#if may('immutable-tag', 'list')}<TagRules
    kind="immutable"
    project={project.name}
    {may}
    onload={(text) => (rules.immutable = text)}
  />{/if}
