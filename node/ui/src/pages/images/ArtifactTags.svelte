<!-- The tags of an artifact. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { artifactLink } from '@/frame/links';
  import { go } from '@/frame/router.svelte';
  import { Badge, Card, Field, FormDialog, LocalTable, Time } from '@/parts';
  import common from '@text/frame';
  import t from '@text/images';
  import retention from '@text/retention';
  import { addTag, type Place } from './image';
  import { removeTag } from './remove';

  /** `tag` is the one in the address. */
  let { place, artifact, tag }: { place: Place; artifact: Api['Artifact']; tag?: string } = $props();

  let added = $state<string>();

  function remove(name: string) {
    const byDigest = artifactLink(place.repository, artifact.digest);
    removeTag(place, artifact.digest, name, name === tag ? () => go(byDigest, { replace: true }) : undefined);
  }
</script>

<Card title={t.artifact.tags}>
  {#snippet actions()}
    {#if !place.isCache && place.may('tag', 'create')}
      <button class="small" onclick={() => (added = '')}>{t.artifact.addTag}</button>
    {/if}
  {/snippet}
  <LocalTable
    label={t.artifact.tags}
    name="tags"
    columns={[t.tag, place.isCache ? t.cached : t.pushed, { label: common.actions, end: true, hidden: true }]}
    rows={artifact.tags}
  >
    {#snippet row({ name, push_time, immutable })}
      <td>
        <a href={artifactLink(place.repository, name)}>{name}</a>
        {#if immutable}<Badge>{retention.immutable.badge}</Badge>{/if}
      </td>
      <td><Time at={push_time} /></td>
      <td class="end">
        {#if !place.isCache && !immutable && place.may('tag', 'delete')}
          <button class="small" aria-label={t.remove.tag(name)} onclick={() => remove(name)}>{common.delete}</button>
        {/if}
      </td>
    {/snippet}
    {#snippet empty()}<p class="muted">{t.artifact.noTags}</p>{/snippet}
  </LocalTable>
</Card>

{#if added !== undefined}
  <FormDialog
    title={t.artifact.addTag}
    submit={t.artifact.addTag}
    action={() => addTag(place.repository, artifact.digest, added!.trim())}
    onclose={() => (added = undefined)}
  >
    <Field label={t.name} required maxlength={128} bind:value={added} />
  </FormDialog>
{/if}
