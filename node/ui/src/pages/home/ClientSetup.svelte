<!-- The command that has Docker trust this node, if the mesh's own CA issued its certificate. -->
<script lang="ts">
  import { host, shell } from '@/frame/format';
  import { session } from '@/frame/session.svelte';
  import { Command } from '@/parts';
  import t from '@text/home';

  const fingerprint = $derived(session.info?.ca_fingerprint);
</script>

{#if fingerprint}
  <Command
    label={t.trust}
    text={shell`sudo portolan mirror setup docker --server ${host} --ca-fingerprint ${fingerprint}`}
  />
  <p class="muted small">
    <a href="/api/v2.0/systeminfo/getcert" download="ca.crt">{t.downloadCa}</a>
    {t.caPlace(host)}
  </p>
{/if}
