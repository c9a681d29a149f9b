<!-- One row for each repository that policies send to sites: the bar of its newest image, and the versions that sites serve. -->
<script lang="ts">
  import { artifactLink, ifAdmin } from '@/frame/links';
  import { link } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Empty, Load, Time } from '@/parts';
  import t from '@text/rollouts';
  import ReleaseLine from '../../images/releases/ReleaseLine.svelte';
  import { imageName } from '../policies';
  import RolloutBar from './RolloutBar.svelte';
  import RolloutDialog from './RolloutDialog.svelte';
  import { watchRecent, type Rollout } from './rollouts';

  let { limit }: { limit: number } = $props();

  // The node lists images, of which several may be of one repository.
  const recent = watchRecent(() => Math.min(4 * limit, 50));
  const newestOfEach = (all: Rollout[]) =>
    [...Map.groupBy(all, (it) => it.repository).values()].slice(0, limit).map(([newest]) => newest);
  let opened = $state.raw<Rollout>();
</script>

<Load from={recent}>
  {#snippet children(rollouts)}
    {#if rollouts.length}
      <ul class="stack" aria-label={t.recent}>
        {#each newestOfEach(rollouts) as rollout (rollout.repository)}
          {const { repository, tag, digest } = $derived(rollout)}
          <li>
            <RolloutBar {rollout} onclick={() => (opened = rollout)}>
              <a href={ifAdmin(artifactLink(repository, digest))}>{imageName(repository, tag, digest)}</a>
              <span class="muted small"><Time at={rollout.pushed} otherwise="" /></span>
            </RolloutBar>
            {#if session.isAdmin}
              <ReleaseLine {repository} revision="{digest} {rollout.pushed} {rollout.copying > 0}" />
            {/if}
          </li>
        {/each}
      </ul>
    {:else}
      <Empty text={t.none}>
        {#if session.isAdmin}<a class="button" href={link('/replication')}>{t.policies}</a>{/if}
      </Empty>
    {/if}
  {/snippet}
</Load>

{#if opened}<RolloutDialog {...opened} onclose={() => (opened = undefined)} />{/if}

<style>
  ul {
    padding: 0;
    list-style: none;
  }
  li a {
    display: inline-block;
    margin-right: 0.25rem;
    font-weight: 600;
  }
</style>
