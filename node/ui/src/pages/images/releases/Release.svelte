<!-- One tag across the sites, with its overrides, and the ways forward and back. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { resource, type Resource } from '@/frame/resource.svelte';
  import { session } from '@/frame/session.svelte';
  import { Badge, Card, Dialog, Load, Table, Time } from '@/parts';
  import common from '@text/frame';
  import t from '@text/releases';
  import type { Place } from '../image';
  import ChangeDialog from './ChangeDialog.svelte';
  import { loadTagSites, versionName, type Change } from './releases';
  import ServingSites from './ServingSites.svelte';
  import Versions from './Versions.svelte';

  let { place, tag, tags }: { place: Place; tag: string; tags: string[] } = $props();

  const repository = $derived(place.repository);
  const sites: Resource<Api['TagSites']> = resource(() => loadTagSites(repository, tag), {
    topics: ['images', 'access', 'mesh'],
    // A site changes over without an event here.
    every: () => (sites.data?.sites.some(({ state }) => state === 'changing') ? 3_000 : 30_000),
  });
  let asked = $state<{ title: string; submit: string; given?: Change }>();
  /** During a canary, a rollback can mean its end or the whole tag. */
  let asksWhich = $state(false);
  const canaries = $derived(sites.data?.overrides.filter(({ hold }) => !hold) ?? []);
  const rollBack = () => ask(t.rollBackNamed(tag), t.rollBack, {});

  function ask(title: string, submit: string, given?: Change) {
    asksWhich = false;
    asked = { title, submit, given };
  }
</script>

<Load from={sites}>
  {#snippet children(found)}
    <Card
      title={found.digest ? t.own(tag, versionName(found, found.digest)) : t.deleted(tag)}
      lead={found.previous ? t.before(versionName(found, found.previous)) : undefined}
    >
      {#snippet actions()}
        {#if place.may('repository', 'push')}
          {#if found.previous || canaries.length}
            <button onclick={() => (canaries.length ? (asksWhich = true) : rollBack())}>{t.rollBack}</button>
          {/if}
          <button class="primary" onclick={() => ask(t.moveNamed(tag), t.move)}>{t.move}</button>
        {/if}
      {/snippet}
      <Versions {found} />
    </Card>
    {#if found.overrides.length}
      <Card title={t.overrides} lead={t.overridesLead}>
        <Table
          label={t.overrides}
          dense
          columns={[...t.overrideColumns, { label: common.actions, end: true, hidden: true }]}
          rows={found.overrides.toSorted((a, b) => b.priority - a.priority)}
        >
          {#snippet row({ sites: at, digest, hold, update_time })}
            {const version = $derived(versionName(found, digest))}
            <td><code>{at}</code></td>
            <td>{version}</td>
            <td><Badge>{hold ? t.kinds.hold : t.kinds.canary}</Badge></td>
            <td class="minor"><Time at={update_time} /></td>
            <td class="end">
              <div class="row">
                {#if !hold && digest !== found.digest}
                  <button
                    class="small"
                    aria-label={t.promoteNamed(version)}
                    onclick={() => ask(t.promoteNamed(version), t.promote, { to: digest })}
                  >
                    {t.promote}
                  </button>
                {/if}
                {#if session.isAdmin || !hold}<button
                    class="small"
                    aria-label={t.endNamed(at)}
                    onclick={() => ask(t.endNamed(at), t.end, { at })}
                  >
                    {t.end}
                  </button>{/if}
              </div>
            </td>
          {/snippet}
        </Table>
      </Card>
    {/if}
    <Card><ServingSites {found} /></Card>
  {/snippet}
</Load>

{#snippet choice(label: string, effect: string, onclick: () => void)}
  <button class="choice" {onclick}>{label} <span class="muted small">{effect}</span></button>
{/snippet}

{#if asksWhich && sites.data}
  {const found = $derived(sites.data!)}
  <Dialog title={t.rollBackNamed(tag)} onclose={() => (asksWhich = false)}>
    <p>{canaries.length ? t.which : t.canaryEnded}</p>
    {#each canaries as { id, sites: at, digest } (id)}
      {@render choice(t.endCanary(versionName(found, digest), at), t.endCanaryText, () =>
        ask(t.endNamed(at), t.end, { at }),
      )}
    {/each}
    {#if found.previous}
      {@render choice(t.wholeTag(versionName(found, found.previous)), canaries.length ? t.wholeTagText : '', rollBack)}
    {/if}
    <div class="row spread">
      <span class="muted small">{t.previewFollows}</span>
      <button onclick={() => (asksWhich = false)}>{common.cancel}</button>
    </div>
  </Dialog>
{/if}
{#if asked}<ChangeDialog
    {...asked}
    {repository}
    {tag}
    {tags}
    maySelectSites={place.may('release', 'create')}
    onclose={() => (asked = undefined)}
  />{/if}

<style>
  .choice {
    display: grid;
    justify-content: start;
    gap: 0.1rem;
    padding: 0.65rem 0.8rem;
    font-weight: 600;
    text-align: start;
    white-space: normal;
    overflow-wrap: anywhere;
  }
  .choice span {
    font-weight: 400;
  }
</style>
