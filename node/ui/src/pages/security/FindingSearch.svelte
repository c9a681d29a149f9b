<!-- The findings of all images of a project, or without one of all projects: counted, and to search. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { api, body, containing, paged } from '@/api/client';
  import { count, shell, shortDigest } from '@/frame/format';
  import { artifactLink, ifAdmin } from '@/frame/links';
  import { resource, type Freshness } from '@/frame/resource.svelte';
  import { address, changedLink, setQuery } from '@/frame/router.svelte';
  import { Card, Command, Empty, Figure, Load, Notice, PagedTable, Time, type PageQuery } from '@/parts';
  import common from '@text/frame';
  import words from '@text/security';
  import InUseAt from '../mesh/inUse/InUseAt.svelte';
  import { watchUsage } from '../mesh/inUse/usage';
  import UsageGaps from '../mesh/inUse/UsageGaps.svelte';
  import { projectPath } from '../projects/project';
  import FindingCells from './FindingCells.svelte';
  import FindingFilters from './FindingFilters.svelte';
  import { SEVERITIES, SEVERITY_TONES } from './security';

  let { project, actions }: { project?: string; actions?: Snippet } = $props();

  const t = words.findings;
  const FRESH: Freshness = { topics: ['images'] };
  const KEYS = Object.keys(t.keys) as (keyof typeof t.keys)[];
  const by = $derived(KEYS.find((key) => key === address.value('by')) ?? KEYS[0]);
  const severity = $derived(SEVERITIES.find((name) => name === address.value('severity')));
  const onlyFixable = $derived(!!address.value('fixable'));

  const usage = watchUsage(() => project);
  const summary = resource(
    () =>
      project
        ? body(api.GET('/mesh/projects/{project_name_or_id}/findings/summary', { params: projectPath(project) }))
        : body(api.GET('/security/summary')),
    FRESH,
  );

  function load(page: PageQuery, search: string) {
    const terms = [containing(by, search), severity && `severity=${severity}`, onlyFixable && 'status=fixed'];
    const query = { ...page, q: terms.filter(Boolean).join(',') || undefined, with_tag: true };
    return project
      ? paged(api.GET('/mesh/projects/{project_name_or_id}/findings', { params: { ...projectPath(project), query } }))
      : paged(api.GET('/security/vul', { params: { query } }));
  }

  const only = (filter: object) => changedLink({ severity: '', fixable: '', q: '', page: '', ...filter });
</script>

<Load from={summary}>
  {#snippet children(all)}
    {#if all.scanned_cnt || all.total_vuls}
      <div class="figures">
        {#each ['critical', 'high', 'medium', 'low'] as const as severity (severity)}
          <Figure
            label={words.severities[severity]}
            value={count(all[`${severity}_cnt`])}
            href={only({ severity })}
            tone={all[`${severity}_cnt`] ? SEVERITY_TONES[severity] : undefined}
          />
        {/each}
        <Figure
          label={t.fixable}
          value={count(all.fixable_cnt)}
          note={t.fixableNote(all.total_vuls)}
          href={only({ fixable: 1 })}
        />
        <Figure label={t.scanned} value={count(all.scanned_cnt)} note={t.scannedNote(all.total_artifact)} />
      </div>
      {#if all.not_judged_cnt}<Notice tone="warning">{t.notJudged(all.not_judged_cnt)}</Notice>{/if}
      {#if all.unlisted_cnt}<Notice tone="info">{words.scan.unlisted(all.unlisted_cnt)}</Notice>{/if}
      <UsageGaps {usage} />
      <Card>
        <PagedTable
          label={t.title}
          search={t.search}
          columns={[
            { label: t.id, sort: 'cve_id' },
            { label: t.severity, sort: 'severity' },
            { label: t.package, sort: 'package' },
            t.fix,
            { label: words.image, sort: 'repository_name' },
            { label: t.firstSeen, sort: 'first_seen' },
          ]}
          {load}
          fresh={FRESH}
        >
          {#snippet tools()}
            <select aria-label={t.by} bind:value={() => by, (by) => setQuery({ by, page: '' })}>
              {#each KEYS as key (key)}<option value={key}>{t.keys[key]}</option>{/each}
            </select>
            <FindingFilters />
            {@render actions?.()}
          {/snippet}
          {#snippet row(item)}
            {const { cve_id: id, cvss_v3_score: score, fixed_version: fix, desc: description } = $derived(item)}
            {const href = $derived(artifactLink(item.repository_name, item.digest, { tab: 'findings' }))}
            <FindingCells finding={{ ...item, id, score, fix, description }} />
            <td>
              <a href={project ? href : ifAdmin(href)}>
                {item.repository_name}{item.tags.length ? `:${item.tags[0]}` : `@${shortDigest(item.digest)}`}
              </a>
              <InUseAt {usage} digest={item.digest} />
            </td>
            <td><Time at={item.first_seen} /></td>
          {/snippet}
          {#snippet empty()}<Empty text={all.total_vuls ? common.noMatch : t.none} />{/snippet}
        </PagedTable>
      </Card>
    {:else}
      <Card>
        <Empty text={t.noneScanned}>
          <Command label={t.scanOne} text={shell`portolan scan ${project ?? 'PROJECT'}/REPOSITORY:TAG`} />
        </Empty>
      </Card>
    {/if}
  {/snippet}
</Load>
