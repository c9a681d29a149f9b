<!-- Invites one site, or with `isKey` makes a key for many machines. Then shows the token, once. -->
<script lang="ts">
  import { api, at, body } from '@/api/client';
  import { shell } from '@/frame/format';
  import { session } from '@/frame/session.svelte';
  import { Check, Command, Dialog, Field, Form, Notice } from '@/parts';
  import common from '@text/frame';
  import t from '@text/mesh';
  import { parseLabels, wordsOf } from './labels';

  interface Props {
    isKey?: boolean;
    isListening?: boolean;
    /** The authority that makes the token. Default: this site, or the one that it asks. */
    site?: string;
    onclose: () => void;
  }
  let { isKey = false, isListening = true, site, onclose }: Props = $props();

  const form = $state({
    name: '',
    host: '',
    region: '',
    labels: '',
    projects: '',
    addresses: '',
    hours: 24,
    authority: false,
    mayDelete: false,
  });
  let token = $state('');

  async function create() {
    const name = form.name.trim();
    const terms = {
      labels: {
        ...parseLabels(form.labels),
        ...(form.region.trim() && { region: form.region.trim() }),
        ...(form.host.trim() && { https: form.host.trim() }),
      },
      projects: wordsOf(form.projects),
      addresses: wordsOf(form.addresses),
      hours: form.hours,
      may_delete: form.mayDelete,
    };
    const answer = isKey
      ? api.POST('/mesh/enrolments', { body: { name, ...terms }, ...at(site) })
      : api.POST('/mesh/invitations', { body: { site: name, authority: form.authority, ...terms }, ...at(site) });
    token = (await body(answer)).token;
  }
</script>

{#if token}
  <Dialog title={isKey ? t.enrolled(form.name) : t.invited(form.name)} wide {onclose}>
    <Notice tone="warning">{t.shownOnce}</Notice>
    <p>{t.terms(form.hours ?? 24, wordsOf(form.projects))}</p>
    <Command label={t.runThere} text={shell`portolan join ${token}`} />
    <p class="muted small">{t.withoutPackage}</p>
    <div><button class="primary" onclick={onclose}>{common.done}</button></div>
  </Dialog>
{:else}
  <Dialog title={isKey ? t.enrol : t.invite} {onclose}>
    {#if !isListening}
      <Notice tone="warning">{t.notListening}</Notice>
      <Command text={shell`portolan init ${session.info?.site ?? 'NAME'} --address HOST`} />
    {/if}
    <Form submit={isKey ? t.enrolSubmit : t.inviteSubmit} action={create} oncancel={onclose}>
      {#if isKey}<p>{t.enrolLead}</p>{/if}
      <Field
        label={isKey ? t.keyName : t.siteName}
        hint={t.siteNameHint}
        field="name site"
        bind:value={form.name}
        required
      />
      {#if !isKey}<Field label={t.httpsHost} hint={t.httpsHostHint} field="https" bind:value={form.host} />{/if}
      <Field label={t.region} hint={t.regionHint} field="region" bind:value={form.region} />
      <Field label={t.projects} hint={t.projectsHint} field="projects" bind:value={form.projects} />
      <details>
        <summary>{t.moreOptions}</summary>
        <div class="stack">
          <Field label={t.labels} hint={t.labelsHint} field="labels" bind:value={form.labels} />
          <Field label={t.hours} type="number" min="1" field="hours" bind:value={form.hours} />
          <Field label={t.addresses} hint={t.addressesHint} field="addresses" bind:value={form.addresses} />
          <Check label={t.mayDelete} hint={t.mayDeleteHint} bind:checked={form.mayDelete} />
          {#if !isKey}<Check label={t.asAuthority} hint={t.asAuthorityHint} bind:checked={form.authority} />{/if}
        </div>
      </details>
    </Form>
  </Dialog>
{/if}
