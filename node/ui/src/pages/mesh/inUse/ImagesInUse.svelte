<!-- The figure of a site's images in use, and one of its sets. An offline site has only its last figure. -->
<script lang="ts">
  import { api, at, body, type Api } from '@/api/client';
  import { shell } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { address, changedLink } from '@/frame/router.svelte';
  import { Card, Command, Empty, Load, Notice, Status } from '@/parts';
  import t from '@text/inUse';
  import type { Site } from '../sites';
  import ImageSet from './ImageSet.svelte';
  import { toneOf } from './usage';

  let { site, isReachable }: { site: Site; isReachable: boolean } = $props();

  const name = $derived(site.site);
  const found = resource(async () => (isReachable ? body(api.GET('/mesh/node/image-sets', at(name))) : null), {
    topics: ['mesh'],
    every: 15_000,
  });
  const sets = $derived(found.data?.sets ?? []);
  const chosen = $derived(
    (sets.find((set) => set.name === address.value('set')) ?? sets.find((set) => set.images.length) ?? sets.at(0))
      ?.name,
  );
</script>

{#snippet figure(figures: Api['InUseFigures'])}
  <Notice tone={toneOf(figures)}>
    {t.figure(figures.pullable, figures.total)}
    {#if figures.stale}{t.stale}{/if}
  </Notice>
{/snippet}

<Load from={found}>
  {#if !found.data}
    {#if site.in_use}{@render figure(site.in_use.figures)}{/if}
    <Card><Empty text={t.offline} /></Card>
  {:else if chosen}
    {@render figure(found.data.figures)}
    {#if sets.length > 1}
      <div class="row">
        {#each sets as set (set.name)}
          <a class="button" href={changedLink({ set: set.name, page: '' })} aria-current={set.name === chosen}>
            <Status tone={toneOf(set.figures)}>{set.name}</Status>
          </a>
        {/each}
      </div>
    {/if}
    {#key chosen}<ImageSet site={name} name={chosen} />{/key}
  {:else}
    <Card>
      <Empty text={t.none}><Command label={t.report} text={shell`portolan keep NAME --docker --follow`} /></Empty>
    </Card>
  {/if}
</Load>

<style>
  a[aria-current='true'] {
    background: var(--accent-soft);
  }
</style>
