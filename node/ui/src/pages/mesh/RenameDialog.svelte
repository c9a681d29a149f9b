<!-- Renames a site. The node first objects if rules or settings depend on the name. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { api, body } from '@/api/client';
  import { messageOf, notify } from '@/frame/feedback.svelte';
  import { siteLink } from '@/frame/links';
  import { go } from '@/frame/router.svelte';
  import { Check, Field, FormDialog } from '@/parts';
  import t from '@text/mesh';

  let { site, onclose }: { site: string; onclose: () => void } = $props();

  let name = $state(untrack(() => site));
  /** The name that needs `force`. */
  let contested = $state<string>();
  let force = $state(false);

  async function rename() {
    try {
      const request = { site, name: name.trim(), force: force && contested === name };
      const renamed = await body(api.POST('/mesh/site-name', { body: request }));
      notify(t.renamed(site, renamed.site));
      go(siteLink(renamed.site), { replace: true });
    } catch (error) {
      const [reason, advice] = messageOf(error).split(/(\. [^.]*\bforce\b)/);
      if (advice) [contested, force] = [name, false];
      throw new Error(reason);
    }
  }
</script>

<FormDialog title={t.renameTitle(site)} submit={t.rename} action={rename} {onclose}>
  <Field label={t.siteName} hint={t.siteNameHint} required field="name" bind:value={name} />
  <p class="muted">{t.renameText}</p>
  {#if contested === name}<Check label={t.renameAnyway} hint={t.renameAnywayHint} bind:checked={force} />{/if}
</FormDialog>
