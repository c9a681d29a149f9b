<!-- Searches names, descriptions, tags, labels and annotations, and keeps the user's saved searches. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { attempt } from '@/frame/feedback.svelte';
  import { findingsLink } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { address, go, link } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Card, Field, Form, FormDialog, Load, Page } from '@/parts';
  import common from '@text/frame';
  import t from '@text/search';
  import SearchResults from './SearchResults.svelte';

  const SAVED = '/mesh/saved-searches/{search_name}';
  const q = $derived(address.value('q'));
  let typed = $derived(q);
  let saving = $state<{ name: string }>();

  // A search reads much, so it does not follow every push.
  const found = resource(async () => (q ? body(api.GET('/mesh/search', { params: { query: { q } } })) : null), {
    immutable: true,
  });
  const saved = resource(async () => (session.user ? body(api.GET('/mesh/saved-searches')) : []));
  const named = (search_name: string) => ({ params: { path: { search_name } } });

  async function search() {
    if (typed.trim() === q) found.reload();
    else go(findingsLink(typed.trim()) ?? link('/search', { q: typed.trim() }));
  }

  async function save(name: string) {
    if (/[/\\]/.test(name)) throw new Error(t.badName);
    await api.PUT(SAVED, { ...named(name.trim()), body: { q } });
  }
</script>

<Page title={t.title} lead={t.lead}>
  {#snippet actions()}
    {#if session.user && q}<button onclick={() => (saving = { name: '' })}>{t.save}</button>{/if}
  {/snippet}
  <Card>
    <Form submit={t.title} action={search}>
      <Field label={t.terms} hint={t.hint} type="search" bind:value={typed} />
    </Form>
  </Card>
  {#if q}
    <Load from={found}>
      {#snippet children(found)}{#if found}<SearchResults {found} />{/if}{/snippet}
    </Load>
  {/if}
  {#if saved.data?.length}
    <Card title={t.saved} lead={t.savedLead}>
      {#each saved.data as { name, q } (name)}
        <div class="row spread">
          <span><a href={link('/search', { q })}>{name}</a> <code class="muted">{q}</code></span>
          <button
            class="small"
            aria-label={t.forget(name)}
            onclick={() => attempt(() => api.DELETE(SAVED, named(name)))}
          >
            {common.delete}
          </button>
        </div>
      {/each}
    </Card>
  {/if}
</Page>

{#if saving}
  <FormDialog
    title={t.save}
    submit={common.save}
    action={() => save(saving!.name)}
    onclose={() => (saving = undefined)}
  >
    <Field label={t.name} maxlength={100} required bind:value={saving.name} />
  </FormDialog>
{/if}

<style>
  span {
    min-width: 0;
    overflow-wrap: anywhere;
  }
</style>
