<!-- The sites that lack an image, each with its reason, last contact and missing bytes. -->
<script lang="ts">
  import { messageOf } from '@/frame/feedback.svelte';
  import { byName, bytes } from '@/frame/format';
  import { siteLink } from '@/frame/links';
  import { setQuery } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Check, Dialog, Empty, Load, LocalTable, Prose, Status, Time } from '@/parts';
  import common from '@text/frame';
  import mesh from '@text/mesh';
  import t from '@text/rollouts';
  import { imageName } from '../policies';
  import RolloutBar from './RolloutBar.svelte';
  import { STATES, TONES, watchRollout } from './rollouts';

  interface Props {
    repository: string;
    tag?: string | null;
    digest: string;
    /** Only the sites to which an override of `tag` gives `digest`. */
    isOverride?: boolean;
    /** Counts as `rollout REPOSITORY:TAG` does: with the tag's overrides. */
    byTag?: boolean;
    /** The region to begin with; empty for the sites without one. */
    region?: string;
    onclose: () => void;
  }
  let { repository, tag, digest, isOverride = false, byTag = false, region: first, onclose }: Props = $props();

  // svelte-ignore state_referenced_locally
  let region = $state<string | null>(first ?? null);
  const image = $derived(byTag && tag ? `${repository}:${tag}` : `${repository}@${digest}`);
  const found = watchRollout(
    () => image,
    () => (isOverride ? digest : undefined),
  );
  let withStored = $state(false);
  const all = $derived(found.data?.sites ?? []);
  const regions = $derived([...new Set(all.map((site) => site.region ?? ''))].sort(byName));
  const sites = $derived(all.filter((site) => region === null || !regions.includes(region) || site.region === region));
  const rows = $derived(
    sites
      .filter(({ state }) => withStored || state !== 'stored')
      .sort((a, b) => STATES.indexOf(b.state) - STATES.indexOf(a.state) || byName(a.site, b.site)),
  );
  const columns = Object.entries(t.columns).map(([key, label]) => ({ label, end: key === 'missing' }));

  function close() {
    setQuery({ 'rollout-q': '', 'rollout-page': '' });
    onclose();
  }
</script>

<Dialog title={t.of(imageName(repository, tag, digest))} wide onclose={close}>
  <Load from={found}>
    {#snippet children(rollout)}
      <RolloutBar rollout={rollout.regions?.find((it) => it.region === region) ?? rollout} />
      <div class="row spread">
        <p class="muted">
          {isOverride
            ? t.byOverride
            : !rollout.targeted
              ? t.untargeted
              : rollout.policies.length
                ? t.byPolicies(rollout.policies)
                : ''}
        </p>
        {#if regions.length > 1}
          <select aria-label={mesh.region} bind:value={region}>
            <option value={null}>{t.allRegions}</option>
            {#each regions as name (name)}<option value={name}>{name || mesh.noRegion}</option>{/each}
          </select>
        {/if}
        <Check label={t.withStored} bind:checked={withStored} />
      </div>
      <LocalTable
        label={t.title}
        name="rollout"
        {columns}
        {rows}
        key={({ site }) => site}
        search={sites.length > 50 ? t.search : undefined}
        searched={({ site }) => site}
      >
        {#snippet row({ site, state, reason, until, as_of, last_contact, missing_bytes })}
          <td class="nowrap">
            {#if session.viewsFleet}<a href={siteLink(site)}>{site}</a>{:else}{site}{/if}
          </td>
          <td><Status tone={TONES[state]}>{t.states[state]}</Status></td>
          <td>
            <Prose text={messageOf(reason ?? '')} />
            {#if until}<div class="muted small">{t.continues} <Time at={until} /></div>{/if}
            {#if as_of}<div class="muted small">{t.lastReport} <Time at={as_of} /></div>{/if}
          </td>
          <td><Time at={last_contact} /></td>
          <td class="end">
            {state === 'stored' ? common.none : missing_bytes == null ? common.unknown : bytes(missing_bytes)}
          </td>
        {/snippet}
        {#snippet empty()}{#if sites.length}<Empty text={t.complete} />{/if}{/snippet}
      </LocalTable>
    {/snippet}
  </Load>
</Dialog>
