<!-- The images that run somewhere and have a critical CVE, and how much of the fleet that statement covers. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { artifactLink, ifAdmin } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { link } from '@/frame/router.svelte';
  import { Card, Load, Status } from '@/parts';
  import common from '@text/frame';
  import words from '@text/home';
  import inUse from '@text/inUse';
  import { imageName } from '../replication/policies';

  const t = words.critical;
  const MOST = 4;
  const found = resource(() => body(api.GET('/mesh/critical-images-in-use')), {
    topics: ['images', 'mesh'],
    every: 30_000,
  });

  function firstOf(names: string[], all: number, most: number) {
    const first = names.slice(0, most).join(', ');
    return all > most ? common.andMore(first, all - most) : first;
  }
</script>

<Card title={t.title}>
  {#snippet actions()}<a class="small" href={link('/security', { severity: 'critical' })}>{t.all}</a>{/snippet}
  <Load from={found}>
    {#snippet children({ images, more, unscanned, known_sites, unknown_sites })}
      {#each images.slice(0, MOST) as { repository, digest, tags, critical, cves, sites, site_count }, index (index)}
        <Status tone="error" wraps>
          <a href={ifAdmin(artifactLink(repository, digest, { tab: 'findings' }))}>
            <strong>{imageName(repository, tags[0], digest)}</strong>
          </a>
          {firstOf(cves, critical, 2)}
          <div class="muted small">{inUse.at(firstOf(sites, site_count, 3))}</div>
        </Status>
      {:else}
        <Status tone={unscanned || unknown_sites ? 'neutral' : 'good'} wraps>
          {!known_sites ? t.unknown : unscanned || unknown_sites ? t.noneKnown : t.none}
        </Status>
      {/each}
      {const leftOut = $derived(more + Math.max(images.length - MOST, 0))}
      {#if known_sites && (leftOut || unscanned || unknown_sites)}
        <p class="muted small">{t.gaps(leftOut, unscanned, unknown_sites)}</p>
      {/if}
    {/snippet}
  </Load>
</Card>
