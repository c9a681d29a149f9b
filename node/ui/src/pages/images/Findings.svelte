<!-- The findings of the attached scan reports. -->
<script lang="ts">
  import { count, host, plainHttp, shell } from '@/frame/format';
  import { Badge, Card, Command, Empty, LocalTable } from '@/parts';
  import common from '@text/frame';
  import words from '@text/images';
  import type { Subject } from './attachments';
  import DocumentRows from './DocumentRows.svelte';
  import { SEVERITIES } from './documents';

  let { subject }: { subject: Subject } = $props();

  const t = words.findings;
  const TONES = { critical: 'error', high: 'error', medium: 'warning', low: 'info', unknown: 'neutral' } as const;
  const image = $derived(`${host}/${subject.repository}@${subject.image}`);
</script>

<Card title={t.title} lead={t.lead}>
  <DocumentRows
    {subject}
    rowsOf={({ findings }) => findings}
    identity={(finding) => `${finding.id}\n${finding.severity}\n${finding.package || finding.summary}`}
  >
    {#snippet children(rows)}
      <LocalTable
        label={t.title}
        search={t.search}
        sort="severity"
        columns={[
          { label: t.finding, sort: 'id' },
          { label: t.severity, sort: 'severity' },
          words.packages.package,
          t.fixed,
        ]}
        {rows}
        searched={(finding) => `${Object.values(finding).join(' ')} ${t.severities[finding.severity]}`}
        sortBy={{ id: (finding) => finding.id, severity: (finding) => SEVERITIES.indexOf(finding.severity) }}
      >
        {#snippet tools()}
          {#each SEVERITIES as severity (severity)}
            {const number = $derived(rows.filter((finding) => finding.severity === severity).length)}
            {#if number}<Badge tone={TONES[severity]}>{t.severities[severity]} <b>{count(number)}</b></Badge>{/if}
          {/each}
        {/snippet}
        {#snippet row(finding)}
          <td>
            {finding.id || common.none}
            <div class="muted small">{finding.summary}</div>
          </td>
          <td><Badge tone={TONES[finding.severity]}>{t.severities[finding.severity]}</Badge></td>
          <td>{finding.package || common.none}</td>
          <td>{finding.fix || common.none}</td>
        {/snippet}
        {#snippet empty()}<Empty text={t.empty} />{/snippet}
      </LocalTable>
    {/snippet}
    {#snippet absent()}
      <details>
        <summary>{t.none}</summary>
        <div class="stack">
          <Command label={t.make} text={shell`trivy image --format sarif --output report.json ${image}`} />
          <Command
            label={t.attach}
            text={shell`oras attach --artifact-type application/sarif+json ${image} report.json:application/sarif+json` +
              plainHttp}
          />
        </div>
      </details>
    {/snippet}
  </DocumentRows>
</Card>
