<!-- A site's figure in short, as a link to its images. -->
<script lang="ts">
  import { siteLink } from '@/frame/links';
  import { Status } from '@/parts';
  import common from '@text/frame';
  import t from '@text/inUse';
  import type { Site } from '../sites';
  import { toneOf } from './usage';

  let { site }: { site: Site } = $props();
  const figures = $derived(site.in_use?.figures);
</script>

{#if figures}
  <Status tone={toneOf(figures)}>
    <a href={siteLink(site.site, { tab: 'use' })} title={t.figure(figures.pullable, figures.total)}>
      {t.brief(figures.pullable, figures.total)}
    </a>
  </Status>
  {#if figures.stale}<div class="muted small">{t.staleBrief}</div>{/if}
{:else}
  <span class="muted">{common.unknown}</span>
{/if}

<style>
  a {
    display: inline-block;
    min-height: 1.5rem;
  }
</style>
