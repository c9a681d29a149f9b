<!-- The findings behind a verdict. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { resource } from '@/frame/resource.svelte';
  import { address } from '@/frame/router.svelte';
  import { Empty, Load, LocalTable, Notice } from '@/parts';
  import common from '@text/frame';
  import words from '@text/security';
  import FindingCells from './FindingCells.svelte';
  import FindingFilters from './FindingFilters.svelte';
  import { loadFindings, type Finding } from './scans';
  import { SEVERITIES, severityOf } from './security';

  let { repository, digest, verdict }: { repository: string; digest: string; verdict: Api['VerdictSummary'] } =
    $props();

  const t = words.findings;
  const total = $derived(Object.values(verdict.findings ?? {}).reduce((sum, number) => sum + number, 0));
  const version = $derived(`${verdict.site} ${verdict.changed}`);
  // A report can be large, so it is loaded again only for another verdict.
  const found = resource(async () => ({ version, all: total ? await loadFindings(repository, digest) : [] }), {
    immutable: true,
  });

  const isWanted = ({ severity, fix }: Finding) =>
    ['', severityOf(severity)].includes(address.value('severity')) && (!!fix || !address.value('fixable'));
  const rank = ({ severity, score }: Finding) => 100 * SEVERITIES.indexOf(severityOf(severity)) - score;
</script>

{#if total}
  <Load from={found}>
    {#snippet children({ all, version: loaded })}
      {#if loaded === version && all.length < total}
        <Notice tone="info">{words.scan.unlisted(total - all.length)}</Notice>
      {/if}
      <LocalTable
        label={words.scan.title}
        name="scan"
        search={t.search}
        sort="severity"
        columns={[
          { label: t.id, sort: 'id' },
          { label: t.severity, sort: 'severity' },
          { label: t.package, sort: 'package' },
          t.fix,
        ]}
        rows={all.filter(isWanted)}
        searched={(finding) => `${finding.id} ${finding.package} ${finding.version} ${finding.description}`}
        sortBy={{ id: (finding) => finding.id, severity: rank, package: (finding) => finding.package }}
      >
        {#snippet tools()}<FindingFilters page="scan-page" />{/snippet}
        {#snippet row(finding)}<FindingCells {finding} />{/snippet}
        {#snippet empty()}<Empty text={common.noMatch} />{/snippet}
      </LocalTable>
    {/snippet}
  </Load>
{:else if !verdict.not_judged}
  <p class="muted">{words.scan.cleanText}</p>
{/if}
