<!-- For an image's heading: its findings, and the sites that use it or one of its platforms. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { someOf } from '@/frame/format';
  import { Badge } from '@/parts';
  import t from '@text/inUse';
  import { watchUsage } from '../mesh/inUse/usage';
  import ScanSummary from '../security/ScanSummary.svelte';

  let { project, artifact }: { project: string; artifact: Api['Artifact'] } = $props();

  const usage = watchUsage(() => project);
  const scan = $derived(Object.values(artifact.scan_overview ?? {}).at(0));
  const digests = $derived([artifact.digest, ...artifact.references.map(({ child_digest }) => child_digest)]);
  const sites = $derived([...new Set(digests.flatMap((digest) => usage.data?.sites[digest] ?? []))]);
</script>

{#if scan}<ScanSummary {artifact} />{/if}
{#if sites.length}<Badge tone={scan?.severity === 'Critical' ? 'error' : 'info'}>{t.at(someOf(sites, 3))}</Badge>{/if}
