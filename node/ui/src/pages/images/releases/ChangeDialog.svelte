<!-- Moves a tag or rolls it back, after a dry run. Without `given` it asks for the version and the sites. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { asPreviewed } from '@/frame/confirmed';
  import { notify, warn } from '@/frame/feedback.svelte';
  import { someOf } from '@/frame/format';
  import { readReference } from '@/frame/imageName';
  import { resource } from '@/frame/resource.svelte';
  import { session } from '@/frame/session.svelte';
  import { Check, Dialog, Field, Form, Load, Notice, Prose } from '@/parts';
  import t from '@text/releases';
  import type { Api } from '@/api/client';
  import { isMember, loadSites } from '../../mesh/sites';
  import { listOf } from '../../replication/form';
  import SiteSelector from '../../replication/SiteSelector.svelte';
  import { asSentence } from '../../security/security';
  import { changeTag, versionName, type Change } from './releases';

  interface Props {
    repository: string;
    tag: string;
    /** The versions to offer. */
    tags: string[];
    maySelectSites: boolean;
    title: string;
    submit: string;
    given?: Change;
    onclose: () => void;
  }
  let { repository, tag, tags, maySelectSites, title, submit, given, onclose }: Props = $props();

  const form = $state({ to: '', onlySome: false, sites: '', hold: false });
  const sites = resource(async () =>
    form.onlySome && session.isAdmin ? (await loadSites()).filter(isMember) : undefined,
  );
  const change: Change = $derived(
    given ?? { to: form.to.trim(), ...(form.onlySome && { at: listOf('sites', form.sites).join(), hold: form.hold }) },
  );

  /** Each edit of the form makes another `change`, which needs its own preview. */
  let previewed = $state.raw<Change>();
  const isPreviewed = $derived(!!given || previewed === change);
  // A page that loads its data again must not replace the preview that is about to be confirmed.
  const dryRun = (change: Change) => untrack(() => changeTag(repository, tag, change));
  const plan = resource(async () => (isPreviewed ? dryRun(change) : undefined), {
    immutable: true,
  });
  const name = (of: Api['TagChange'], digest?: string | null) => (digest ? versionName(of, digest) : t.noVersion);

  async function action() {
    if (!isPreviewed) {
      form.to = await readReference(form.to, repository, 'to');
      return void (previewed = change);
    }
    const done = await asPreviewed(changeTag(repository, tag, change, plan.data!), plan.reload);
    if (done.pending) warn(t.pending);
    else if (change.at && change.to) notify(t.doneAt(tag, name(done, done.to), change.at));
    else notify(t.done(tag, name(done, done.to)));
    onclose();
  }
</script>

<Dialog {title} {onclose}>
  <Form
    submit={isPreviewed ? submit : t.preview}
    disabled={isPreviewed ? !plan.data : change.at === ''}
    {action}
    oncancel={onclose}
  >
    {#if !given}
      <Field
        label={t.version}
        hint={t.versionHint}
        required
        suggestions={tags.filter((other) => other !== tag)}
        field="to"
        bind:value={form.to}
      />
      {#if maySelectSites}<Check label={t.onlySome} bind:checked={form.onlySome} />{/if}
      {#if form.onlySome && !session.isAdmin}
        <Field label={t.selector} hint={t.sitesHint} required field="sites" bind:value={form.sites} />
      {:else if form.onlySome}
        <Load from={sites}>
          {#snippet children(all)}<SiteSelector sites={all!} hint={t.sitesHint} bind:text={form.sites} />{/snippet}
        </Load>
        <Check label={t.hold} bind:checked={form.hold} />
      {/if}
    {/if}
    {#if isPreviewed}
      <Load from={plan}>
        {const found = $derived(plan.data!)}
        <p role="status">
          <strong>{t.plan(tag, name(found, found.from), name(found, found.to))}</strong>
          {t.planSites(found.sites.length, someOf(found.sites, 8))}
        </p>
        {#if found.pending}<Notice tone="warning">{t.pending}</Notice>{/if}
        {#each found.notes as note, index (index)}<Notice tone="info"><Prose text={asSentence(note)} /></Notice>{/each}
      </Load>
    {/if}
  </Form>
</Dialog>
