<!-- A limit of bytes as a number with a unit. `limit` is in bytes, and -1 for none. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { bytes } from '@/frame/format';
  import { Field, Select } from '@/parts';
  import t from '@text/access';

  interface Props {
    label?: string;
    limit: number;
    /** The second is offered first. */
    units?: string[];
  }
  let { label = t.quotas.limit, limit = $bindable(), units = ['MiB', 'GiB', 'TiB'] }: Props = $props();

  const UNITS = untrack(() => units).map((label) => ({ label, value: 1024 ** 'BKMGT'.indexOf(label[0]) }));
  const MAX_LIMIT = 2 ** 50;
  const first = untrack(() => limit);
  const firstUnit = (first < 0 ? UNITS[1] : (UNITS.findLast(({ value }) => value <= first) ?? UNITS[0])).value;
  let unit = $state(firstUnit);
  let amount = $state<number | null>(first < 0 ? null : Number((first / firstUnit).toPrecision(6)));
  const isInRange = $derived(amount === null || (amount * unit >= 1 && amount * unit <= MAX_LIMIT));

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
    problem={isInRange ? undefined : t.quotas.limitRange(bytes(MAX_LIMIT))}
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
