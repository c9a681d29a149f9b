<!-- The commands that push an image to this node. -->
<script lang="ts">
  import { host, shell } from '@/frame/format';
  import { session } from '@/frame/session.svelte';
  import { Card, Command } from '@/parts';
  import t from '@text/home';
  import ClientSetup from './ClientSetup.svelte';

  let { title }: { title: string } = $props();
  const image = `${host}/library/alpine`;
</script>

<Card {title} lead={t.pushLead}>
  <div class="stack tight">
    <ClientSetup />
    <Command text={shell`docker login ${host} -u ${session.user?.name ?? 'NAME'}`} />
    <Command text={shell`docker tag alpine ${image}`} />
    <Command text={shell`docker push ${image}`} />
  </div>
</Card>
