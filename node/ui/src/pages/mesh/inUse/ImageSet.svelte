<!-- The images of one set, and whether each can be pulled without the uplink. -->
<script lang="ts">
  import { api, at, body } from '@/api/client';
  import { confirm } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { session } from '@/frame/session.svelte';
  import { Badge, Card, Empty, Load, LocalTable, Prose, Status, Time } from '@/parts';
  import common from '@text/frame';
  import t from '@text/inUse';

  let { site, name }: { site: string; name: string } = $props();

  const PATH = '/mesh/node/image-sets/{set_name}';
  const TONES = { pullable: 'good', fetching: 'info', unavailable: 'warning' } as const;
  const options = $derived({ params: { path: { set_name: name } }, ...at(site) });
  const found = resource(() => body(api.GET(PATH, options)), { topics: ['mesh'], every: 15_000 });

  function remove() {
    const asked = options;
    confirm({
      title: t.removeTitle(name),
      text: t.removeText,
      submit: common.delete,
      action: () => api.DELETE(PATH, asked),
    });
  }
</script>

<Card title={t.set(name)}>
  {#snippet actions()}{#if session.isAdmin}<button class="danger" onclick={remove}>{t.remove}</button>{/if}{/snippet}
  <Load from={found}>
    {#snippet children(set)}
      <dl class="facts">
        <dt>{t.reported}</dt>
        <dd>
          <Time at={set.reported} />
          {#if set.figures.stale}<Badge tone="warning">{t.staleBrief}</Badge>{/if}
        </dd>
        <dt>{t.reporter}</dt>
        <dd>{set.reporter}</dd>
        <dt>{t.platforms}</dt>
        <dd>{set.platforms.join(', ') || t.allPlatforms}</dd>
        <dt>{t.rollbacks}</dt>
        <dd>{t.versions(set.kept_for_rollback)}</dd>
      </dl>
      <LocalTable
        label={t.title}
        columns={[t.image, t.state, t.repository]}
        rows={set.images}
        search={t.search}
        searched={({ image }) => image}
      >
        {#snippet row(image)}
          <td><code>{image.image}</code></td>
          <td>
            <Status tone={TONES[image.state]}>{t.states[image.state]}</Status>
            {#if image.state === 'unavailable'}<div class="muted small"><Prose text={image.reason ?? ''} /></div>{/if}
          </td>
          <td>{image.repository ?? common.none}</td>
        {/snippet}
        {#snippet empty()}<Empty text={t.empty} />{/snippet}
      </LocalTable>
    {/snippet}
  </Load>
</Card>
