<!-- A robot's secret, which the node tells once, with the commands that use it. -->
<script lang="ts">
  import { host, shell } from '@/frame/format';
  import { Command, Dialog, Notice } from '@/parts';
  import common from '@text/frame';
  import t from '@text/robots';

  let { name, secret, onclose }: { name: string; secret: string; onclose: () => void } = $props();
</script>

<Dialog title={t.secretOf(name)} wide {onclose}>
  <Notice tone="warning">{t.once}</Notice>
  <Command label={t.secret} text={secret} />
  <Command label={common.userName} text={name} />
  <Command
    label={t.docker}
    text={shell`printf %s ${secret} | docker login ${host} --username ${name} --password-stdin`}
  />
  <Command
    label={t.kubernetes}
    text={shell`kubectl create secret docker-registry portolan --docker-server=${host} --docker-username=${name} --docker-password=${secret}`}
  />
  <div><button class="primary" onclick={onclose}>{common.done}</button></div>
</Dialog>
