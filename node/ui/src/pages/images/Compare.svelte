<!-- Chooses two tags or digests, as `a` and `b` in the address. Without them, the two newest images. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { readReference } from '@/frame/imageName';
  import { address, changedLink, go } from '@/frame/router.svelte';
  import { Card, Empty, Field, Form } from '@/parts';
  import words from '@text/images';
  import Comparison from './Comparison.svelte';

  let { repository, newest }: { repository: string; newest: Api['RepositoryTag'][] } = $props();

  const t = words.compare;
  const names = $derived(newest.map(({ name }) => name));
  const a = $derived(address.value('a') || (newest.find(({ digest }) => digest !== newest[0].digest)?.name ?? ''));
  const b = $derived(address.value('b') || (names[0] ?? ''));
  let from = $derived(a);
  let to = $derived(b);

  async function compare() {
    go(changedLink({ a: await readReference(from, repository, 'from'), b: await readReference(to, repository, 'to') }));
  }
</script>

<Card>
  <Form submit={t.submit} action={compare}>
    <div class="row">
      <Field label={t.from} suggestions={names} required field="from" bind:value={from} />
      <Field label={t.to} suggestions={names} required field="to" bind:value={to} />
    </div>
  </Form>
  {#if !a || !b}<Empty text={t.choose} />{/if}
</Card>
{#if a && b}
  {#key `${a} ${b}`}<Comparison {repository} {a} {b} />{/key}
{/if}

<style>
  div {
    align-items: start;
  }
</style>
