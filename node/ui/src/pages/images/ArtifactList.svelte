<!-- The artifacts of a repository, also those without a tag. -->
<script lang="ts">
  import { api, containing, paged, repositoryPath, type Api } from '@/api/client';
  import { bytes, shortDigest } from '@/frame/format';
  import { artifactLink } from '@/frame/links';
  import { address, setQuery } from '@/frame/router.svelte';
  import { Badge, Card, Check, Empty, PagedTable, Time } from '@/parts';
  import common from '@text/frame';
  import t from '@text/images';
  import security from '@text/security';
  import LabelBadge from '../projects/LabelBadge.svelte';
  import ScanSummary from '../security/ScanSummary.svelte';
  import DigestLink from './DigestLink.svelte';
  import { ARTIFACTS, isUnread, platformsOf, typeName, type Place } from './image';
  import { text } from './json';
  import { removeArtifact } from './remove';

  let { place }: { place: Place } = $props();

  const SHOWN = 3;
  const repository = $derived(place.repository);
  const onlyUntagged = $derived(!!address.value('untagged'));

  function load(page: object, search: string) {
    const q = onlyUntagged ? 'tags=nil' : containing('tags', search);
    const query = { ...page, q, with_label: true, with_accessory: true, with_scan_overview: true };
    return paged(api.GET(ARTIFACTS, { params: { path: repositoryPath(repository), query } }));
  }

  function platformNames(artifact: Api['Artifact']): string[] {
    const own = [artifact.extra_attrs?.os, artifact.extra_attrs?.architecture].map((part) => text(part, 40));
    return own.every(Boolean) ? [own.join('/')] : platformsOf(artifact).map(({ name }) => name);
  }
</script>

{#snippet more(all: unknown[])}
  {#if all.length > SHOWN}<span class="muted small">{t.more(all.length - SHOWN)}</span>{/if}
{/snippet}

<Card>
  <PagedTable
    label={t.repository.tabs.artifacts}
    search={onlyUntagged ? undefined : t.repository.searchArtifacts}
    sort="-push_time"
    columns={[
      t.digest,
      t.artifact.tags,
      t.type,
      t.repository.platforms,
      security.scan.column,
      { label: t.size, sort: 'size', end: true },
      { label: place.isCache ? t.cached : t.pushed, sort: 'push_time' },
      { label: common.actions, end: true, hidden: true },
    ]}
    {load}
    fresh={{ topics: ['images', 'access'] }}
  >
    {#snippet tools()}
      <Check
        label={t.repository.onlyUntagged}
        bind:checked={() => onlyUntagged, (only) => setQuery({ untagged: only ? 1 : '', q: '', page: '' })}
      />
    {/snippet}
    {#snippet row(artifact)}
      {const platforms = $derived(platformNames(artifact))}
      <td><DigestLink {repository} digest={artifact.digest} /></td>
      <td>
        <div class="row">
          {#each artifact.tags.slice(0, SHOWN) as { name }, index (index)}
            <a href={artifactLink(repository, name)}>{name}</a>
          {:else}
            <span class="muted nowrap">{t.untagged}</span>
          {/each}
          {@render more(artifact.tags)}
          {#each artifact.labels as label, index (index)}<LabelBadge {label} />{/each}
        </div>
      </td>
      <td>
        <div class="row">
          {typeName(isUnread(artifact) ? '' : artifact.type, artifact.manifest_media_type)}
          {#if artifact.accessories.some(({ type }) => type.startsWith('signature.'))}<Badge>
              <span class="nowrap">{t.signed}</span>
            </Badge>{/if}
        </div>
      </td>
      <td>{platforms.slice(0, SHOWN).join(', ') || common.none} {@render more(platforms)}</td>
      <td><ScanSummary {artifact} /></td>
      <td class="end">{bytes(artifact.size)}</td>
      <td><Time at={artifact.push_time} /></td>
      <td class="end">
        {#if place.may('artifact', 'delete')}
          <button
            class="small"
            aria-label={t.remove.artifact(shortDigest(artifact.digest))}
            onclick={() => removeArtifact(place, artifact)}
          >
            {common.delete}
          </button>
        {/if}
      </td>
    {/snippet}
    {#snippet empty()}<Empty text={t.repository.noArtifacts} />{/snippet}
  </PagedTable>
</Card>
