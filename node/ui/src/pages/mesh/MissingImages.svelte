<!-- The images that a site lacks, and why. -->
<script lang="ts">
  import { SvelteSet } from 'svelte/reactivity';
  import { api, at, body, repositoryPath, type Api } from '@/api/client';
  import { attempt } from '@/frame/feedback.svelte';
  import { bytes } from '@/frame/format';
  import { artifactLink, ifAdmin } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { session } from '@/frame/session.svelte';
  import { Card, Empty, Load, LocalTable, Notice, Prose, Status, Time } from '@/parts';
  import common from '@text/frame';
  import t from '@text/mesh';

  let { site }: { site: string } = $props();

  const missing = resource(() => body(api.GET('/mesh/missing', { params: { query: { site } } })), {
    topics: ['images', 'mesh'],
  });
  const tones = {
    not_pulled: 'neutral',
    partly: 'info',
    not_received: 'warning',
    not_for_site: 'neutral',
    unknown: 'neutral',
  } as const;
  const columns = [
    t.image,
    t.reason,
    { label: t.size, end: true },
    t.pushed,
    { label: common.actions, hidden: true, end: true },
  ];
  const nameOf = ({ repository, tag }: Api['MissingImage']) => `${repository}:${tag}`;
  const fetching = new SvelteSet<string>();

  async function fetchThere(row: Api['MissingImage']) {
    const image = nameOf(row);
    const params = { path: { project_name_or_id: repositoryPath(row.repository).project_name }, query: { image } };
    fetching.add(image);
    await attempt(
      () => api.POST('/mesh/projects/{project_name_or_id}/prefetch', { params, ...at(site) }),
      t.fetched(image, site),
    );
    fetching.delete(image);
  }
</script>

<Card title={t.siteTabs.missing} lead={t.missingLead}>
  <Load from={missing}>
    {#snippet children({ images, reachable, more, checked })}
      {#if !reachable}<Notice tone="warning">{t.missingUnasked}</Notice>{/if}
      {#if more}<Notice tone="info">{t.missingChecked(checked)}</Notice>{/if}
      <LocalTable label={t.siteTabs.missing} {columns} rows={images} search={t.searchImages} searched={nameOf}>
        {#snippet row(image)}
          {const name = $derived(nameOf(image))}
          <td><a href={ifAdmin(artifactLink(image.repository, image.digest))}>{name}</a></td>
          <td>
            <Status tone={tones[image.state]}>{t.missingStates[image.state]}</Status>
            <div class="muted small"><Prose text={image.reason ?? ''} /></div>
          </td>
          <td class="end">{bytes(image.size)}</td>
          <td><Time at={image.pushed} /></td>
          <td class="end">
            {#if session.isAdmin && reachable && (image.state === 'not_pulled' || image.state === 'partly')}
              <button
                class="small"
                aria-label={t.fetchImage(name)}
                disabled={fetching.has(name)}
                onclick={() => fetchThere(image)}
              >
                {t.fetchNow}
              </button>
            {/if}
          </td>
        {/snippet}
        {#snippet empty()}<Empty text={t.nothingMissing} />{/snippet}
      </LocalTable>
    {/snippet}
  </Load>
</Card>
