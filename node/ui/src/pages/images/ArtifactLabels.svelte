<!-- The labels on an artifact. -->
<script lang="ts">
  import X from '@lucide/svelte/icons/x';
  import { allPages, api, type Api } from '@/api/client';
  import { attempt } from '@/frame/feedback.svelte';
  import { Card, FormDialog, Select } from '@/parts';
  import words from '@text/images';
  import LabelBadge from '../projects/LabelBadge.svelte';
  import { scopeOf } from '../projects/labels';
  import { ARTIFACT, artifactPath, type Place } from './image';

  let { place, artifact }: { place: Place; artifact: Api['Artifact'] } = $props();

  const t = words.artifact;
  const path = $derived(artifactPath(place.repository, artifact.digest));
  let options = $state.raw<{ value: number; label: string }[]>();
  let id = $state<number>();

  async function offer() {
    const lists = [place.projectId, undefined].map((project) =>
      allPages((page) => api.GET('/labels', { params: { query: { ...page, ...scopeOf(project) } } })),
    );
    const names = new Map((await Promise.all(lists)).flat().map((label) => [label.id, label.name]));
    for (const label of artifact.labels) names.delete(label.id);
    options = [...names].map(([value, label]) => ({ value, label }));
    id = options.at(0)?.value;
  }

  const add = () => api.POST(`${ARTIFACT}/labels`, { params: { path }, body: { id } });
  const remove = (label_id: string) =>
    attempt(() => api.DELETE(`${ARTIFACT}/labels/{label_id}`, { params: { path: { ...path, label_id } } }));
</script>

<Card title={t.labels}>
  {#snippet actions()}
    {#if place.may('artifact-label', 'create')}
      <button class="small" onclick={() => attempt(offer)}>{t.addLabel}</button>
    {/if}
  {/snippet}
  <div class="row">
    {#each artifact.labels as label, index (index)}
      <span class="row tight">
        <LabelBadge {label} />
        {#if place.may('artifact-label', 'delete')}
          <button class="icon" aria-label={t.removeLabel(label.name)} onclick={() => remove(String(label.id))}>
            <X />
          </button>
        {/if}
      </span>
    {:else}
      <p class="muted">{t.noLabels}</p>
    {/each}
  </div>
</Card>

{#if options}
  <FormDialog
    title={t.addLabel}
    submit={t.addLabel}
    action={add}
    disabled={!options.length}
    onclose={() => (options = undefined)}
  >
    {#if options.length}
      <Select label={t.label} {options} bind:value={id} />
    {:else}
      <p class="muted">{t.noLabelsLeft}</p>
    {/if}
  </FormDialog>
{/if}
