<!-- One upstream: its use, its settings, and what is cached of it. -->
<script lang="ts">
  import { api, at, body } from '@/api/client';
  import { attempt, confirm } from '@/frame/feedback.svelte';
  import { bytes, count, duration, shell } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { address, go, link } from '@/frame/router.svelte';
  import { Card, Command, Empty, Figure, Load, Page, SitePicker } from '@/parts';
  import common from '@text/frame';
  import t from '@text/upstreams';
  import CachedContent from './CachedContent.svelte';
  import Health from './Health.svelte';
  import UpstreamDialog from './UpstreamDialog.svelte';
  import { hitRatio, watchUsage } from './usage';

  let { id }: { id: string } = $props();

  const site = $derived(address.value('site'));
  const params = $derived({ path: { id } });
  const settings = resource(() => body(api.GET('/registries/{id}', { params, ...at(site) })), { topics: ['access'] });
  const all = watchUsage();
  const usage = $derived(all.data?.find((upstream) => upstream.id === Number(id)));
  let isEditing = $state(false);

  async function test() {
    await attempt(() => api.POST('/registries/ping', { body: { id: Number(id) }, ...at(site) }), t.answered);
    all.reload();
  }
  const limit = (value: number | null | undefined, format = count) => (value ? format(value) : t.unlimited);

  function remove(name: string) {
    const action = () => api.DELETE('/registries/{id}', { params }).then(() => go(link('/upstreams')));
    confirm({ title: t.deleteTitle(name), text: t.deleteText, submit: common.delete, action });
  }
</script>

<Page
  title={settings.data?.name ?? t.title}
  lead={settings.data?.description}
  trail={[{ label: t.title, href: link('/upstreams') }]}
>
  {#snippet actions()}
    <SitePicker />
    {#if settings.data}
      <button onclick={test}>{t.test}</button>
      <button onclick={() => (isEditing = true)}>{common.edit}</button>
      <button class="danger" onclick={() => remove(settings.data!.name)}>{common.delete}</button>
    {/if}
  {/snippet}
  <Load from={settings}>
    {#snippet children(upstream)}
      {#if usage}
        {const rate = $derived(usage.rate_limit)}
        <div class="figures">
          <Figure label={t.hitRatio} value={hitRatio(usage)} note={t.hits(usage.hits, usage.misses)} />
          <Figure
            label={t.served}
            value={bytes(usage.served_bytes)}
            note={t.savedBytes(bytes(usage.saved_bytes ?? 0))}
          />
          <Figure label={t.fetched} value={bytes(usage.fetched_bytes)} note={t.requests(usage.requests)} />
          <Figure
            label={t.limit}
            value={rate ? t.used(count(rate.remaining), count(rate.limit)) : common.none}
            note={rate ? (rate.window_seconds ? t.window(duration(rate.window_seconds)) : undefined) : t.noLimit}
          />
        </div>
      {/if}
      <Card title={t.settings}>
        <dl class="facts">
          {#if usage}<dt>{t.health}</dt>
            <dd><Health {usage} /></dd>{/if}
          <dt>{t.address}</dt>
          <dd>{upstream.url}</dd>
          <dt>{t.kind}</dt>
          <dd>{upstream.type}</dd>
          <dt>{t.loginFact}</dt>
          <dd>{upstream.credential?.access_key || t.anonymous}</dd>
          <dt>{t.mirrorFact}</dt>
          <dd>{upstream.public ? common.yes : common.no}</dd>
          <dt>{t.visitorsGet}</dt>
          <dd>{upstream.publish_all ? t.allImages : t.publicImages}</dd>
          {#if upstream.mirror_of}<dt>{t.mirrorOf}</dt>
            <dd>{upstream.mirror_of}</dd>{/if}
          <dt>{t.fetchedBy}</dt>
          <dd>{upstream.fetched_by?.join(', ') || t.everySite}</dd>
          <dt>{t.limits}</dt>
          <dd>
            {t.limitsText(
              limit(upstream.max_connections),
              limit(upstream.requests_per_minute),
              limit(upstream.bytes_per_second, bytes),
            )}
          </dd>
        </dl>
      </Card>
      {#each usage?.projects ?? [] as project (project)}<CachedContent {project} {site} />{/each}
      {#if usage?.projects.length === 0}
        <Card>
          <Empty text={t.unused}>
            <Command text={shell`portolan project create cache --upstream ${upstream.name}`} />
            <a class="button" href={link('/projects')}>{t.createProject}</a>
          </Empty>
        </Card>
      {/if}
      {#if isEditing}<UpstreamDialog {upstream} {site} onclose={() => (isEditing = false)} />{/if}
    {/snippet}
  </Load>
</Page>
