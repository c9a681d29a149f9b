<!-- The sites that hold an image, and why the others do not. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { messageOf } from '@/frame/feedback.svelte';
  import { duration } from '@/frame/format';
  import { siteLink } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { session } from '@/frame/session.svelte';
  import { Card, Empty, Load, LocalTable, Status, Time, type Tone } from '@/parts';
  import common from '@text/frame';
  import words from '@text/images';
  import { ARTIFACT, artifactPath } from './image';
  import { entry } from './json';

  let { repository, digest }: { repository: string; digest: string } = $props();

  const t = words.sites;
  const TONES: Record<string, Tone> = { whole: 'good', partly: 'info', lacks: 'neutral', away: 'warning' };

  // Each load asks every site, so events do not start one.
  const found = resource(
    () => body(api.GET(`/mesh${ARTIFACT}/sites`, { params: { path: artifactPath(repository, digest) } })),
    { every: 30_000 },
  );
</script>

<Card title={t.holders} lead={found.data && t.holdersLead(found.data.stored ?? 0, found.data.sites.length)}>
  {#snippet actions()}<button class="small" onclick={found.reload}>{t.askAgain}</button>{/snippet}
  <Load from={found}>
    {#snippet children({ sites })}
      <LocalTable
        label={t.holders}
        name="holders"
        search={sites.length > 10 ? t.search : undefined}
        sort="site"
        columns={[{ label: words.site, sort: 'site' }, { label: t.state, sort: 'state' }, t.why]}
        rows={sites}
        searched={({ site }) => site}
        sortBy={{ site: ({ site }) => site, state: ({ state }) => state }}
      >
        {#snippet row({ site, state, seen, reason, last_known })}
          <td>
            {#if session.isAdmin}<a href={siteLink(site)}>{site}</a>{:else}{site}{/if}
            {#if site === session.info?.site}<span class="muted">({common.thisSite})</span>{/if}
          </td>
          <td>
            {#if last_known?.held}
              <Status tone={TONES.whole}>{t.states.whole}</Status>
              <div class="muted small">{t.lastReport} <Time at={last_known.as_of} /></div>
            {:else}<Status tone={entry(TONES, state) ?? 'neutral'}>{entry(t.states, state) ?? state}</Status>{/if}
          </td>
          <td>
            {messageOf(reason ?? '')}
            {#if seen != null}<div class="muted small">{t.lastSeen(duration(seen))}</div>{/if}
          </td>
        {/snippet}
        {#snippet empty()}<Empty text={t.noSites} />{/snippet}
      </LocalTable>
    {/snippet}
  </Load>
</Card>
