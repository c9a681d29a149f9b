<!-- The log of an image's latest scan at this site. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { resource } from '@/frame/resource.svelte';
  import { Code, Dialog, Load } from '@/parts';
  import words from '@text/security';
  import { ARTIFACT, artifactPath } from '../images/image';

  let { repository, digest, report, onclose }: { repository: string; digest: string; report: string; onclose(): void } =
    $props();

  const t = words.scan;
  const log = resource(
    async () => {
      const params = { path: { ...artifactPath(repository, digest), report_id: report } };
      const text = body(api.GET(`${ARTIFACT}/scan/{report_id}/log`, { params, parseAs: 'text' }));
      return (await text.catch((error) => (error.status === 404 ? '' : Promise.reject(error)))) ?? '';
    },
    { topics: ['images'], every: 3_000 },
  );
</script>

<Dialog title={t.logTitle} wide {onclose}>
  <Load from={log}>
    {#snippet children(text)}
      {#if text}<Code label={t.logTitle} {text} />{:else}<p class="muted">{t.noLog}</p>{/if}
    {/snippet}
  </Load>
</Dialog>
