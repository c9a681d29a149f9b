<!-- The signatures and attestations of an image, as this site has verified them. -->
<script lang="ts">
  import { repositoryPath } from '@/api/client';
  import { host, shell } from '@/frame/format';
  import { projectLink } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { Card, Command, Empty, Load, LocalTable, Notice, Status } from '@/parts';
  import common from '@text/frame';
  import words from '@text/security';
  import DigestLink from '../images/DigestLink.svelte';
  import type { Place } from '../images/image';
  import { asSentence, DECISIONS, loadAdmission } from './security';

  /** `signed` is the digest that a new signature should name: of the index, if `digest` is one of its platforms. */
  let { place, digest, signed }: { place: Place; digest: string; signed: string } = $props();

  const t = words.signatures;
  const TONES = {
    valid: 'good',
    attestation: 'info',
    rejected: 'error',
    unchecked: 'neutral',
    pending: 'neutral',
  } as const;
  const repository = $derived(place.repository);
  const found = resource(() => loadAdmission(repository, digest), DECISIONS);
</script>

<Card title={t.title} lead={t.lead}>
  {#snippet actions()}
    {#if place.may('metadata', 'read')}
      <a class="button" href={projectLink(repositoryPath(repository).project_name, { tab: 'signers' })}>{t.signers}</a>
    {/if}
  {/snippet}
  <Load from={found}>
    {#snippet children(admission)}
      {const all = $derived(admission?.signatures ?? [])}
      {#if all.length && !all.some(({ status }) => status === 'valid')}
        <Notice tone="warning">{t.noneValid}</Notice>
      {/if}
      <LocalTable label={t.title} columns={[words.state, t.signer, t.detail, t.format, t.manifest]} rows={all}>
        {#snippet row({ status, trust_entry, detail, format, manifest, subject })}
          <td><Status tone={TONES[status]}>{t.statuses[status]}</Status></td>
          <td>{trust_entry ?? common.none}</td>
          <td>
            <span title={detail}>{asSentence(detail)}</span>
            {#if subject !== digest}<div class="muted small">{t.ofIndex}</div>{/if}
          </td>
          <td>{format || common.none}</td>
          <td><DigestLink {repository} digest={manifest} /></td>
        {/snippet}
        {#snippet empty()}
          <Empty text={admission ? t.none : t.hidden}>
            {#if place.may('repository', 'push')}
              <Command
                label={t.sign}
                text={shell`cosign signing-config create --out no-services.json && cosign trusted-root create --out no-root.json && cosign sign --key cosign.key --signing-config no-services.json --trusted-root no-root.json ${host}/${repository}@${signed}`}
              />
            {/if}
          </Empty>
        {/snippet}
      </LocalTable>
    {/snippet}
  </Load>
</Card>
