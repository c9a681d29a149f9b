<!-- The packages that the attached SBOMs list. -->
<script lang="ts">
  import { host, plainHttp, shell } from '@/frame/format';
  import { Card, Command, Empty, LocalTable } from '@/parts';
  import common from '@text/frame';
  import words from '@text/images';
  import GenerateSbom from '../security/GenerateSbom.svelte';
  import type { Subject } from './attachments';
  import DocumentRows from './DocumentRows.svelte';

  let { subject, mayGenerate }: { subject: Subject; mayGenerate: boolean } = $props();

  const t = words.packages;
  const image = $derived(`${host}/${subject.repository}@${subject.image}`);
</script>

<Card title={t.title} lead={t.lead}>
  <DocumentRows {subject} rowsOf={({ packages }) => packages} identity={({ name, version }) => `${name}\n${version}`}>
    {#snippet children(rows)}
      <LocalTable
        label={t.title}
        search={t.search}
        sort="name"
        columns={[{ label: t.package, sort: 'name' }, t.version, { label: t.licence, sort: 'licence' }, t.ecosystem]}
        {rows}
        searched={(item) => Object.values(item).join(' ')}
        sortBy={{ name: (item) => item.name, licence: (item) => item.licence }}
      >
        {#snippet row(item)}
          <td>{item.name || common.none}</td>
          <td><code>{item.version || common.none}</code></td>
          <td>{item.licence || common.none}</td>
          <td>{item.ecosystem || common.none}</td>
        {/snippet}
        {#snippet empty()}<Empty text={t.empty} />{/snippet}
      </LocalTable>
    {/snippet}
    {#snippet absent()}
      <Empty text={t.none}>
        {#if mayGenerate}<GenerateSbom repository={subject.repository} digest={subject.image} />{/if}
        <Command label={t.make} text={shell`trivy image --format spdx-json --output sbom.json ${image}`} />
        <Command
          label={t.attach}
          text={shell`oras attach --artifact-type application/spdx+json ${image} sbom.json:application/spdx+json` +
            plainHttp}
        />
      </Empty>
    {/snippet}
  </DocumentRows>
</Card>
