<!-- The steps from a new node to a fleet, for the administrator of a node without images. -->
<script lang="ts">
  import { plainHttp } from '@/frame/format';
  import { live } from '@/frame/live.svelte';
  import { Card, Command, Status } from '@/parts';
  import words from '@text/home';

  let { isMesh }: { isMesh: boolean } = $props();

  // The first step is typed in a terminal, which may hide this tab.
  $effect(() => {
    live.expectsMove = !!plainHttp;
    return () => (live.expectsMove = false);
  });

  const t = words.steps;
  const steps = $derived([
    { title: t.address, isDone: !plainHttp, commands: ['portolan init hq --address hq.example.org'] },
    { title: t.site, isDone: isMesh, commands: ['portolan mesh invite shop-1 --https shop-1.example.org'] },
    {
      title: t.cache,
      commands: [
        'portolan upstream create --preset dockerhub --public',
        'portolan project create hub --public --upstream dockerhub',
      ],
    },
    { title: t.client, commands: ['portolan mirror setup containerd'] },
    { title: t.policy, commands: ['portolan replication policy create releases --project library --newest 3'] },
  ]);
</script>

<Card title={t.title} lead={t.lead}>
  <ol>
    {#each steps as { title, isDone, commands } (title)}
      <li>
        <div class="stack tight">
          <div class="row">
            {title}
            {#if isDone}<Status tone="good">{t.done}</Status>{/if}
          </div>
          {#if !isDone}{#each commands as text (text)}<Command {text} />{/each}{/if}
        </div>
      </li>
    {/each}
  </ol>
</Card>

<style>
  ol {
    margin: 0;
    padding-left: 1.25rem;
  }
  li + li {
    margin-top: 0.9rem;
  }
</style>
