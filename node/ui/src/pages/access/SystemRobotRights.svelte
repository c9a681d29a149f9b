<!-- What a system robot may do: in each of several projects, and over the system. -->
<script lang="ts">
  import { Select } from '@/parts';
  import a from '@text/access';
  import t from '@text/robots';
  import { EVERYWHERE, placeName, PRESETS, SYSTEM, type Place } from './permissions';
  import PermissionTable from './PermissionTable.svelte';
  import RobotRights from './RobotRights.svelte';

  interface Props {
    /** One of them is the system. */
    places: Place[];
    projects: string[];
    offered: { project: string[]; system: string[] };
  }
  let { places = $bindable(), projects, offered }: Props = $props();

  const unused = $derived(
    [...projects, EVERYWHERE].filter((name) => !places.some((place) => place.namespace === name)),
  );
</script>

{#each places as place, index (place)}
  {#if place.namespace !== SYSTEM}
    <fieldset class="stack tight" aria-label={placeName(place.namespace)}>
      <RobotRights offered={offered.project} bind:held={place.held}>
        <Select
          label={a.project}
          bind:value={place.namespace}
          options={[place.namespace, ...unused].sort().map((value) => ({ value, label: placeName(value) }))}
        />
      </RobotRights>
      <div>
        <button
          type="button"
          class="small"
          aria-label={a.removeOne(placeName(place.namespace))}
          onclick={() => places.splice(index, 1)}
        >
          {a.remove}
        </button>
      </div>
    </fieldset>
  {/if}
{/each}
<div>
  <button
    type="button"
    class="small"
    disabled={!unused.length}
    onclick={() => places.push({ namespace: unused[0], held: PRESETS.pull })}
  >
    {t.addProject}
  </button>
</div>
{#each places as place (place)}
  {#if place.namespace === SYSTEM}
    <details>
      <summary class="small">{t.systemPermissions(place.held.length)}</summary>
      <PermissionTable offered={offered.system} bind:held={place.held} />
    </details>
  {/if}
{/each}

<style>
  fieldset {
    padding: 0.75rem;
    border: 1px solid var(--line);
    border-radius: var(--radius);
  }
</style>
