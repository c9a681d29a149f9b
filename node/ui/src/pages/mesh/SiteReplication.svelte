<!-- The progress of a site with all its replication policies. -->
<script lang="ts">
  import { bytes } from '@/frame/format';
  import { siteLink } from '@/frame/links';
  import { Status } from '@/parts';
  import t from '@text/mesh';
  import { REPLICATION_TONES, type Site } from './sites';

  let { site }: { site: Site } = $props();
  const { state: progress, missing_images: images, missing_bytes: size, withdrawn } = $derived(site.replication);
</script>

{#if progress === 'none'}
  <span class="muted">{t.replicationStates.none}</span>
{:else}
  <Status tone={REPLICATION_TONES[progress]}>{t.replicationStates[progress]}</Status>
{/if}
{#if withdrawn}<div class="small">{t.withdrawn}</div>{/if}
{#if images}
  <div class="small">
    <a href={siteLink(site.site, { tab: 'missing' })}>{t.missing(images, size ? bytes(size) : '')}</a>
  </div>
{:else if progress === 'complete' && site.state !== 'online'}
  <div class="muted small">{t.atLastContact}</div>
{/if}

<style>
  a {
    display: inline-block;
    min-height: 1.5rem;
  }
</style>
