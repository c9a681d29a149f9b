<!-- The sites that do not hold what a policy wants there, and why. -->
<script lang="ts">
  import { resource } from '@/frame/resource.svelte';
  import { Card, Load } from '@/parts';
  import t from '@text/replication';
  import { loadStatus, PROGRESS } from './policies';
  import Progress from './Progress.svelte';

  const status = resource(loadStatus, PROGRESS);
</script>

<Card title={t.tabs.lagging}>
  <Load from={status}>
    {#snippet children({ policies })}<Progress {policies} onlyLagging />{/snippet}
  </Load>
</Card>
