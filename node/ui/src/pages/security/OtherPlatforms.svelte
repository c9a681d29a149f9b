<!-- The platforms of an index that are not known to be clean, beside the one that is shown. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { resource } from '@/frame/resource.svelte';
  import { Notice } from '@/parts';
  import words from '@text/security';
  import { loadScans } from './scans';
  import { DECISIONS, ifAllowed } from './security';

  interface Props {
    repository: string;
    index: string;
    others: { name: string; digest: string }[];
  }
  let { repository, index, others }: Props = $props();

  const t = words.scan.otherPlatforms;
  const scans = resource(async () => (await ifAllowed(loadScans(repository, index))) ?? null, DECISIONS);

  function concern({ verdict }: Api['ImageScan']) {
    if (!verdict) return t.unscanned;
    if (Object.values(verdict.findings ?? {}).some(Boolean)) return t.vulnerable;
    return verdict.not_judged && t.notJudged;
  }

  const concerns = $derived(
    (scans.data ?? []).flatMap((scan) => {
      const [platform, text] = [others.find(({ digest }) => digest === scan.digest), concern(scan)];
      return platform && text ? [`${platform.name} ${text}`] : [];
    }),
  );
</script>

{#if concerns.length}<Notice tone="warning">{t.text(concerns)}</Notice>{/if}
