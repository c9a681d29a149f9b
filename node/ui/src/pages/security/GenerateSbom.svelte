<!-- Asks the scanner for the SBOM of an image, and says how far it is. -->
<script lang="ts">
  import { attempt } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import { Status } from '@/parts';
  import words from '@text/security';
  import { isUnderWay, loadScan, startScan } from './scans';
  import { DECISIONS } from './security';

  let { repository, digest }: { repository: string; digest: string } = $props();

  const t = words.scan;
  const found = resource(() => loadScan(repository, digest), DECISIONS);
</script>

{#if isUnderWay(found.data)}
  <Status tone="info" wraps>{t.generating}</Status>
{:else if found.data}
  {#if found.data.status === 'Error'}<Status tone="error" wraps>{t.phaseTexts.Error} {found.data.error}</Status>{/if}
  <button onclick={() => attempt(() => startScan(repository, digest, 'sbom'))}>{t.generate}</button>
{/if}
