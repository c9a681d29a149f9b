<!-- What a robot may do in one project: a preset, and all permissions behind a disclosure. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { Select } from '@/parts';
  import t from '@text/robots';
  import { PRESET_NAMES, presetOf, withPreset, type Preset } from './permissions';
  import PermissionTable from './PermissionTable.svelte';

  /** `children` stands before the preset. */
  let { offered, held = $bindable(), children }: { offered: string[]; held: string[]; children?: Snippet } = $props();

  const preset = $derived(presetOf(held));
  const options: { value: Preset | ''; label: string }[] = $derived([
    ...PRESET_NAMES.map((value) => ({ value, label: t.presets[value] })),
    ...(preset ? [] : [{ value: '' as const, label: t.otherRights }]),
  ]);
  let isOpen = $state(false);
</script>

<div class="stack tight">
  <div class="fields">
    {@render children?.()}
    <Select
      label={t.rights}
      {options}
      bind:value={() => preset ?? '', (chosen) => chosen && (held = withPreset(held, chosen))}
    />
  </div>
  <details bind:open={isOpen}>
    <summary class="small">{t.allPermissions(held.length)}</summary>
    {#if isOpen}<PermissionTable {offered} bind:held />{/if}
  </details>
</div>

<style>
  .fields {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(12rem, 1fr));
    gap: 0.5rem;
  }
</style>
