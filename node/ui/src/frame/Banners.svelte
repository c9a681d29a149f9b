<!-- What every page must say: the node has moved or is unreachable, the site is cut off, nothing can be changed, or the banner. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { Notice } from '@/parts';
  import t from '@text/frame';
  import { isShown, readBanner } from './banner';
  import { clockTime, dateTime } from './format';
  import { live } from './live.svelte';
  import { resource } from './resource.svelte';
  import { session } from './session.svelte';

  const info = $derived(session.info);
  // In whole minutes, so that the text does not change with each answer.
  const cutOffSince = $derived(
    info?.cut_off_seconds == null ? undefined : Math.floor((info.now - info.cut_off_seconds * 1000) / 60_000) * 60_000,
  );

  const system = resource(() => body(api.GET('/systeminfo')), { topics: ['access'], every: 300_000 });
  const banner = $derived(readBanner(system.data?.banner_message ?? ''));
  let dismissed = $state('');
  const showsBanner = $derived(dismissed !== banner.message && isShown(banner, system.loaded + session.clockOffset));
</script>

<div class="stack tight" role="status">
  {#if live.movedTo}
    <Notice tone="info">
      {t.moved(live.movedTo)}
      {#snippet action()}<a class="button small primary" href="{live.movedTo}/ui/">{t.openMoved}</a>{/snippet}
    </Notice>
  {:else if live.state === 'unreachable'}
    <Notice tone="error">{t.unreachable(clockTime(live.heard))}</Notice>
  {:else if cutOffSince !== undefined}
    <Notice tone="warning">{t.cutOff(dateTime(cutOffSince))}</Notice>
  {/if}{#if info?.read_only}<Notice tone="warning">{t.readOnly}</Notice>{/if}{#if showsBanner}
    <Notice tone={banner.tone}>
      {banner.message}
      {#snippet action()}
        {#if banner.closable}<button class="small" onclick={() => (dismissed = banner.message)}>
            {t.dismiss}
          </button>{/if}
      {/snippet}
    </Notice>
  {/if}
</div>

<style>
  div:not(:has(:global(*))) {
    position: absolute;
  }
</style>
