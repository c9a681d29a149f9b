<!-- The sites at which one image is in use. -->
<script lang="ts">
  import { someOf } from '@/frame/format';
  import { Status } from '@/parts';
  import t from '@text/inUse';
  import type { Usage } from './usage';

  let { usage, digest }: { usage: Usage; digest: string } = $props();
  const sites = $derived(usage.data?.sites[digest]);
</script>

{#if sites}
  <div class="small" title={sites.join(', ')}><Status tone="info" wraps>{t.at(someOf(sites))}</Status></div>
{/if}
