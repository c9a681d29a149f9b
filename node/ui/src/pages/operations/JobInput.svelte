<!-- The input for one parameter of a job. -->
<script lang="ts">
  import { allPages, api, body, type Api } from '@/api/client';
  import { resource } from '@/frame/resource.svelte';
  import { Check, Field, Select } from '@/parts';
  import t from '@text/operations';
  import { there } from './site';

  let {
    field,
    required,
    value = $bindable(),
  }: { field: Api['JobField']; required: boolean; value: unknown } = $props();

  const { name: key, input, label, hint } = $derived(field);

  const known = resource(
    async (): Promise<{ value: unknown; label: string }[]> => {
      if (input === 'project') {
        const projects = await body(api.GET('/projects', { params: { query: { page_size: 100 } }, ...there() }));
        return projects.map(({ name }) => ({ value: name, label: name }));
      }
      if (input !== 'outside_rule') return [];
      const rules = await allPages((query) => api.GET('/replication/policies', { params: { query }, ...there() }));
      return rules.map(({ id, name }) => ({ value: id, label: name ?? String(id) }));
    },
    { immutable: true },
  );

  const chosen = $derived(
    String(value ?? '')
      .split(',')
      .flatMap((word) => word.trim().toLowerCase() || []),
  );
  function choose(choice: string, isChosen: boolean) {
    value = (isChosen ? [...chosen, choice] : chosen.filter((other) => other !== choice)).join(',');
  }
</script>

{#if input === 'switch' || input === 'dry_run'}
  <Check {label} {hint} bind:checked={() => value === true, (isOn) => (value = isOn)} />
{:else if input === 'choices'}
  <fieldset>
    <legend>{label}</legend>
    <div class="choices">
      {#each field.choices as choice (choice)}
        <Check label={choice} bind:checked={() => chosen.includes(choice), (isOn) => choose(choice, isOn)} />
      {/each}
    </div>
    <span class="muted small">{hint}</span>
  </fieldset>
{:else if input === 'outside_rule'}
  <Select
    {label}
    {hint}
    {required}
    field={key}
    options={[{ value: undefined, label: '' }, ...(known.data ?? [])]}
    bind:value
  />
{:else if input === 'number'}
  <Field
    {label}
    {hint}
    {required}
    field={key}
    type="number"
    min={0}
    bind:value={() => value as number, (typed) => (value = typed)}
  />
{:else}
  <Field
    {label}
    {required}
    field={key}
    hint={input === 'period' ? `${hint} ${t.periodHint}` : hint}
    suggestions={input === 'project' ? (known.data ?? []).map(({ label }) => label) : undefined}
    bind:value={() => String(value ?? ''), (typed) => (value = typed)}
  />
{/if}

<style>
  .choices {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(7rem, 1fr));
  }
</style>
