<!-- The rollout on an image's page. A node without other sites shows none. -->
<script lang="ts">
  import { Card, Load } from '@/parts';
  import t from '@text/rollouts';
  import RolloutBar from './RolloutBar.svelte';
  import RolloutDialog from './RolloutDialog.svelte';
  import { watchRollout } from './rollouts';

  let { repository, tag, digest }: { repository: string; tag?: string; digest: string } = $props();

  const image = $derived(`${repository}@${digest}`);
  const found = watchRollout(() => image);
  let isOpen = $state(false);
</script>

<Load from={found}>
  {#snippet children(rollout)}
    {#if rollout.targeted || rollout.total > 1}
      <Card title={t.title} lead={rollout.targeted ? undefined : t.untargeted}>
        <RolloutBar {rollout} onclick={() => (isOpen = true)} />
      </Card>
    {/if}
  {/snippet}
</Load>

{#if isOpen}<RolloutDialog {repository} {tag} {digest} onclose={() => (isOpen = false)} />{/if}
