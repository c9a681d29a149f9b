<!-- Each site with the version that it serves and those that its machines use. Failures come first, then overrides. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { byName } from '@/frame/format';
  import { artifactLink, siteLink } from '@/frame/links';
  import { session } from '@/frame/session.svelte';
  import { Badge, Empty, LocalTable, Prose, Status, Time } from '@/parts';
  import t from '@text/releases';
  import { asSentence } from '../../security/security';
  import { TONES, versionName } from './releases';

  let { found }: { found: Api['TagSites'] } = $props();

  const name = (digest?: string | null) => (digest ? versionName(found, digest) : '');
  const rank = ({ state }: Api['TagSite']) => Object.keys(TONES).indexOf(state);
  const group = ({ state, overridden, withdrawn }: Api['TagSite']) =>
    state === 'failing' || withdrawn ? 0 : overridden ? 1 : 2;
  const rows = $derived(
    found.sites.toSorted((a, b) => group(a) - group(b) || rank(a) - rank(b) || byName(a.site, b.site)),
  );
</script>

<LocalTable
  label={t.title}
  dense
  columns={Object.entries(t.columns).map(([sort, label]) => ({ label, sort }))}
  {rows}
  key={({ site }) => site}
  search={t.search}
  searched={({ site, state, served, in_use }) => [site, t.states[state], name(served), in_use?.map(name)].join(' ')}
  sortBy={{
    site: ({ site }) => site,
    served: ({ served }) => name(served),
    state: rank,
    inUse: ({ in_use }) => in_use?.map(name).join() ?? '',
  }}
>
  {#snippet row({
    site,
    state,
    served,
    last_served,
    withdrawn,
    expected,
    overridden,
    stored,
    reason,
    last_contact,
    in_use,
    in_use_stale,
    as_of,
  })}
    <td class="nowrap">
      {#if session.isAdmin}<a href={siteLink(site)}>{site}</a>{:else}{site}{/if}
    </td>
    <td>
      <div class="row">
        {#if served}
          <a href={artifactLink(found.repository, served)} title={served}>{name(served)}</a>
        {:else if last_served}{t.lastServed(name(last_served))}
        {:else}{state === 'failing' ? t.nothing : t.unknown}{/if}
        {#if withdrawn}<Badge tone="warning">{t.withdrawn}</Badge>{/if}
        {#if expected && expected !== (served ?? last_served)}<span class="muted small">
            {t.expected(name(expected))}
          </span>{/if}
        {#if overridden}<Badge tone="info">{t.overridden}</Badge>{/if}
      </div>
    </td>
    <td>
      <div class="row">
        <Status tone={TONES[state]}>{t.states[state]}</Status>
        {#if state === 'offline' && last_contact}
          <span class="muted small">{t.lastContact} <Time at={last_contact} /></span>
        {:else if reason}
          <span class="muted small"><Prose text={asSentence(reason)} /></span>
        {:else if served && !stored}
          <span class="muted small">{t.needsUplink}</span>
        {/if}
        {#if as_of && state !== 'offline'}<span class="muted small">{t.lastReport} <Time at={as_of} /></span>{/if}
      </div>
    </td>
    <td class={{ 'minor muted': !in_use }}>
      {#if in_use}
        <div class="row">
          <span class="muted named">{t.inUse}</span>
          {#each in_use as digest, index (index)}
            {#if digest === served}<span>{name(digest)}</span>{:else}<Status tone="warning">{name(digest)}</Status>{/if}
          {:else}{t.unused}{/each}
          {#if in_use_stale}<Badge tone="warning">{t.stale}</Badge>{/if}
        </div>
      {:else}{t.noReport}{/if}
    </td>
  {/snippet}
  {#snippet empty()}<Empty text={t.noSites} />{/snippet}
</LocalTable>

<style>
  .row {
    row-gap: 0;
  }
  @media (width > 40rem) {
    .named {
      display: none;
    }
  }
</style>
