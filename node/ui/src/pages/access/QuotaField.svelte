<!-- A storage limit as a number with a unit. `limit` is in bytes, and -1 for none. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { Field, Select } from '@/parts';
  import t from '@text/access';

  let { label = t.quotas.limit, limit = $bindable() }: { label?: string; limit: number } = $props();

  const UNITS = ['MiB', 'GiB', 'TiB'].map((label, index) => ({ label, value: 1024 ** (index + 2) }));
  const first = untrack(() => limit);
  const firstUnit = (first < 0 ? UNITS[1] : (UNITS.findLast(({ value }) => value <= first) ?? UNITS[0])).value;
  let unit = $state(firstUnit);
  let amount = $state<number | null>(first < 0 ? null : Number((first / firstUnit).toPrecision(6)));

  /** The limit changes only by the user's hand, so showing it rounded does not round it. */
  function set(newAmount: number | null, newUnit: number) {
    [amount, unit] = [newAmount, newUnit];
    limit = amount === null ? -1 : Math.round(amount * unit);
  }
</script>

<div>
  <Field
    {label}
    hint={t.quotas.limitHint}
    type="number"
    min={1 / unit}
    max={2 ** 50 / unit}
    step="any"
    bind:value={() => amount, (typed) => set(typed, unit)}
  />
  <Select label={t.quotas.unit} options={UNITS} bind:value={() => unit, (chosen) => set(amount, chosen)} />
</div>

<style>
  div {
    display: grid;
    grid-template-columns: minmax(0, 1fr) 6rem;
    align-items: start;
    gap: 0.5rem;
  }
</style>
