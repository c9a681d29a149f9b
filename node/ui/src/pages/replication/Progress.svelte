<!-- How far each site is with some policies, the worst first. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { messageOf } from '@/frame/feedback.svelte';
  import { bytes, count, duration } from '@/frame/format';
  import { artifactLink, ifAdmin, siteLink } from '@/frame/links';
  import { Empty, LocalTable, Meter, Status, Time } from '@/parts';
  import common from '@text/frame';
  import mesh from '@text/mesh';
  import words from '@text/replication';
  import { shortened } from '../security/security';
  import { byStanding, hasAnswered, hasFigures, imageName, toneOf } from './policies';

  let { policies }: { policies: Api['PolicyStatus'][] } = $props();

  const t = words.progress;
  const rows = $derived(
    policies
      .flatMap((policy) => policy.sites.map((at) => ({ policy, at: at as Required<Api['PolicyAtSite']> })))
      .sort((one, other) => byStanding(one.at, other.at)),
  );
</script>

<LocalTable label={t.title} name="sites" columns={[words.site, words.state, t.held, t.lag, t.budget]} {rows}>
  {#snippet row({ policy, at })}
    <td>
      <a href={siteLink(at.site)}>{at.site}</a>
      {#if at.region}<div class="muted small">{at.region}</div>{/if}
    </td>
    <td>
      <Status tone={toneOf(at)}>{words.states[at.state]}</Status>
      {#if at.withdrawn}<div class="small">{mesh.withdrawn}</div>
      {:else if at.standing === 'complete' && !hasAnswered(at)}<div class="muted small">{t.completeThen}</div>{/if}
      {#if at.until}<div class="muted small">{t.continues} <Time at={at.until} /></div>{/if}
      {#if at.as_of}<div class="muted small">{t.lastReport} <Time at={at.as_of} /></div>{/if}
      {#if at.eta_seconds}<div class="muted small">{t.eta(duration(at.eta_seconds))}</div>{/if}
      {#if at.last_error}<div class="small">{shortened(messageOf(at.last_error))}</div>{/if}
      {#if at.lagging.length}
        <div class="row tight small">
          <span class="muted">{hasAnswered(at) ? t.missing : t.unconfirmed}</span>
          {#each at.lagging.slice(0, 3) as { repository, tag, digest }, index (index)}
            <a href={ifAdmin(artifactLink(repository, digest))}>{imageName(repository, tag, digest)}</a>
          {/each}
        </div>
      {/if}
    </td>
    <td>
      {#if hasFigures(at)}
        <Meter value={at.held} max={at.wanted} warns={false} text={words.of(count(at.held), count(at.wanted))} />
        {#if at.pending_bytes}<div class="muted small">{words.policies.pending} {bytes(at.pending_bytes)}</div>{/if}
      {:else}{common.none}{/if}
    </td>
    <td class="nowrap">{at.lag_seconds ? duration(at.lag_seconds) : common.none}</td>
    <td>
      {#if !hasFigures(at)}
        {common.none}
      {:else if policy.monthly_bytes}
        <Meter
          value={at.month_bytes}
          max={policy.monthly_bytes}
          text={words.of(bytes(at.month_bytes), bytes(policy.monthly_bytes))}
        />
      {:else}{bytes(at.month_bytes)}{/if}
      {#if at.month_saved_bytes}<div class="muted small">{t.deltaNote(bytes(at.month_saved_bytes))}</div>{/if}
    </td>
  {/snippet}
  {#snippet empty()}<Empty text={words.policies.noSites} />{/snippet}
</LocalTable>
