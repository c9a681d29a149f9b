<!-- Deleted projects, repositories and tags, and the deleted images that a site still holds. -->
<script lang="ts">
  import { api, at, body } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { address } from '@/frame/router.svelte';
  import { Field, FormDialog, Load, Notice, Page, SitePicker } from '@/parts';
  import words from '@text/images';
  import DeletedNames from './DeletedNames.svelte';
  import DeletedProjects from './DeletedProjects.svelte';
  import HeldImages from './HeldImages.svelte';
  import { readTarget, restore } from './restore';

  const t = words.deleted;
  const site = $derived(address.value('site'));
  const found = resource(
    async () => {
      const options = { params: { query: { limit: 1_000 } }, ...at(site) };
      return body(api.GET('/mesh/node/deleted', options));
    },
    { topics: ['images', 'access'], every: 15_000 },
  );

  let name = $state<string>();

  async function restoreByName() {
    notify(await restore(await readTarget(name!, found.data?.images ?? []), { site }));
  }
</script>

<Page title={t.title} lead={t.lead}>
  {#snippet actions()}
    <SitePicker />
    <button onclick={() => (name = '')}>{t.byName}</button>
  {/snippet}
  <Load from={found}>
    {#snippet children({ projects, images, tags, repositories, more })}
      {#if more}<Notice tone="info">{t.cut}</Notice>{/if}
      <HeldImages {images} {projects} {site} />
      <DeletedNames tags={tags ?? []} repositories={repositories ?? []} {site} />
      <DeletedProjects {projects} />
    {/snippet}
  </Load>
</Page>

{#if name !== undefined}
  <FormDialog title={t.byName} submit={words.restore} action={restoreByName} onclose={() => (name = undefined)}>
    <Field label={t.image} hint={t.byNameHint} required field="name" bind:value={name} />
  </FormDialog>
{/if}
