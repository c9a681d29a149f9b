<!-- Goes through a sign-in with a source step by step. `test` in the address starts it once. -->
<script lang="ts">
  import { api, body, type Api } from '@/api/client';
  import { attempt, messageOf } from '@/frame/feedback.svelte';
  import { address, setQuery } from '@/frame/router.svelte';
  import { Badge, Card, Field, Form, LocalTable, Notice, Prose, Status, Table } from '@/parts';
  import common from '@text/frame';
  import words from '@text/identity';
  import GroupDialog from '../access/GroupDialog.svelte';
  import { there } from '../operations/site';
  import { inFormWords } from './sources';

  let { source, kind }: { source: string; kind: 'ldap' | 'oidc' } = $props();

  const t = words.test;
  const person = $state({ username: '', password: '' });
  let result = $state.raw<Api['IdentityTest']>();
  let isRunning = $state(false);
  let mapping = $state<string>();

  async function run() {
    const [username, password] = [person.username.trim() || undefined, person.password || undefined];
    // Directories lock an account after a few wrong passwords, so each one is sent only once.
    [result, isRunning, person.password] = [undefined, true, ''];
    result = await body(api.POST('/identity/test', { body: { source, username, password }, ...there() })).finally(
      () => (isRunning = false),
    );
  }

  $effect(() => {
    if (!address.value('test')) return;
    // A change of the address inside an effect would mount the page anew.
    queueMicrotask(() => {
      setQuery({ test: '' });
      void attempt(run);
    });
  });
</script>

<Card title={t.title} lead={t.lead}>
  <Form submit={t.run} action={run}>
    <div class="columns">
      <Field label={common.userName} hint={t.person[kind]} required={!!person.password} bind:value={person.username} />
      {#if kind === 'ldap'}
        <Field
          label={common.password}
          hint={t.passwordHint}
          type="password"
          autocomplete="new-password"
          bind:value={person.password}
        />
      {/if}
    </div>
  </Form>
  {#if isRunning}<p class="muted" aria-busy="true">{t.running}</p>{/if}
  {#if result}
    <div role="alert">
      <Notice tone={result.passed ? 'good' : 'error'}>{result.passed ? t.passed : t.failed}</Notice>
    </div>
    <Table label={t.steps} columns={[t.step, t.result, t.finding]} rows={result.steps}>
      {#snippet row({ step, passed, outcome })}
        <td class="nowrap">{messageOf(step)}</td>
        <td><Status tone={passed ? 'good' : 'error'}>{passed ? t.stepPassed : t.stepFailed}</Status></td>
        <td class="long"><Prose text={inFormWords(outcome, kind)} /></td>
      {/snippet}
    </Table>
  {/if}
</Card>

{#if result?.groups.length}
  <Card title={t.groups} lead={t.groupsLead}>
    <LocalTable
      label={t.groups}
      name="groups"
      search={result.groups.length > 10 ? t.searchGroups : undefined}
      searched={({ source_group }) => source_group}
      columns={[t.sourceGroup, t.mappedTo, t.gives]}
      rows={result.groups}
    >
      {#snippet row({ source_group, nested, group, gives })}
        <td class="long">
          {source_group}
          {#if nested}<Badge>{t.nested}</Badge>{/if}
        </td>
        <td>
          {#if group}{group}{:else}
            <button class="small" aria-label={t.mapOne(source_group)} onclick={() => (mapping = source_group)}>
              {t.map}
            </button>
          {/if}
        </td>
        <td>
          {#each gives as right, index (index)}<div>{right}</div>{:else}<span class="muted">{t.nothing}</span>{/each}
        </td>
      {/snippet}
      {#snippet empty()}{/snippet}
    </LocalTable>
  </Card>
{/if}
{#if mapping}
  <GroupDialog
    mapped={{ source, source_group: mapping }}
    onsaved={() => attempt(run)}
    onclose={() => (mapping = undefined)}
  />
{/if}

<style>
  .long {
    overflow-wrap: anywhere;
  }
</style>
