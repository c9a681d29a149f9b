<!-- The filters of the audit log. They stand in the address. -->
<script lang="ts">
  import { instant } from '@/frame/format';
  import { address, setQuery } from '@/frame/router.svelte';
  import { Field, Select } from '@/parts';
  import a from '@text/access';
  import t from '@text/audit';

  /** Without `projects` there is no choice of one. */
  let { projects, deleted = [] }: { projects?: string[]; deleted?: string[] } = $props();

  let isUnfolded = $state(false);
  const any = { value: '', label: t.any };
  const set = (name: string, value: string) => setQuery({ [name]: value, page: '' });

  /** The address has UTC, so that a link means the same for everybody. The input has local time. */
  function local(name: string): string {
    const time = instant(address.value(name));
    return time ? new Date(time - new Date(time).getTimezoneOffset() * 60_000).toISOString().slice(0, 16) : '';
  }

  function setTime(name: string, text: string) {
    const time = instant(text);
    // A year that is still being typed is no time yet.
    if (time || !text) set(name, time ? new Date(time).toISOString() : '');
  }
</script>

{#snippet choice(name: string, label: string, options: { value: string; label: string }[])}
  <Select {label} options={[any, ...options]} bind:value={() => address.value(name), (value) => set(name, value)} />
{/snippet}

<button class="small" aria-expanded={isUnfolded} onclick={() => (isUnfolded = !isUnfolded)}>{t.filters}</button>
<div role="group" aria-label={t.filters} class={['small', { folded: !isUnfolded }]}>
  <Field label={t.account} bind:value={() => address.value('account'), (value) => set('account', value)} />
  {@render choice(
    'operation',
    t.operation,
    [...t.operations].map(([value, label]) => ({ value, label })),
  )}
  {#if projects}
    {@render choice(
      'project',
      a.project,
      [...new Set([...projects, ...deleted])].map((value) => ({
        value,
        label: projects.includes(value) ? value : t.deletedProject(value),
      })),
    )}
  {/if}
  {#if projects && !address.value('site')}<Field
      label={t.sites}
      placeholder={t.sitesHint}
      value={address.value('sites')}
      onchange={(event) => set('sites', event.currentTarget.value.trim())}
    />{/if}
  {@render choice('outcome', t.outcome, [
    { value: 'done', label: t.done },
    { value: 'refused', label: t.refused },
  ])}
  <div class="range">
    {#each ['from', 'to'] as const as name (name)}
      <Field
        label={t[name]}
        type="datetime-local"
        max="9999-12-31T23:59"
        value={local(name)}
        onchange={(event) => setTime(name, event.currentTarget.value)}
      />
    {/each}
  </div>
</div>

<style>
  div {
    display: flex;
    flex-wrap: wrap;
    gap: 0.5rem;
  }
  div > :global(*) {
    flex: 1 1 8rem;
  }
  div > .range {
    flex-basis: 25rem;
  }
  .range > :global(*) {
    flex-basis: 12rem;
  }
  @media (width > 40rem) {
    button {
      display: none;
    }
  }
  @media (width <= 40rem) {
    .folded {
      display: none;
    }
  }
</style>
