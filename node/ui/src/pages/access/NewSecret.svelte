<!-- The secret of a robot or of an access key, which the node tells once, with the commands that use it. -->
<script lang="ts">
  import { host, shell } from '@/frame/format';
  import { Command, Dialog, Notice } from '@/parts';
  import common from '@text/frame';
  import t from '@text/robots';

  /** `name` is the user name. `key` is the name of an access key. */
  let { name, secret, key, onclose }: { name: string; secret: string; key?: string; onclose: () => void } = $props();
</script>

<Dialog title={key ? t.secretOfKey(key) : t.secretOf(name)} wide {onclose}>
  <Notice tone="warning">{t.once}</Notice>
  <Command label={t.secret} text={secret} />
  <Command label={common.userName} text={name} />
  <Command
    label={t.docker}
    text={shell`printf %s ${secret} | docker login ${host} --username ${name} --password-stdin`}
  />
  {#if !key}
    <Command
      label={t.kubernetes}
      text={shell`kubectl create secret docker-registry portolan --docker-server=${host} --docker-username=${name} --docker-password=${secret}`}
    />
  {/if}
  <div><button class="primary" onclick={onclose}>{common.done}</button></div>
</Dialog>
