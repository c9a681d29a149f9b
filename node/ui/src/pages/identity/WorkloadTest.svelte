<!-- Shows what each workload trust says to a token. -->
<script lang="ts">
  import { api, body, type Api } from '@/api/client';
  import { messageOf } from '@/frame/feedback.svelte';
  import { Card, Code, Empty, Field, Form, LocalTable, Notice, Status } from '@/parts';
  import words from '@text/identity';
  import { there } from '../operations/site';

  const t = words.tokenTest;
  let token = $state('');
  let result = $state.raw<Api['WorkloadTest']>();

  async function run() {
    result = undefined;
    result = await body(api.POST('/identity/workload-test', { body: { token: token.replace(/\s/g, '') }, ...there() }));
  }
</script>

<Card title={t.title} lead={t.lead}>
  <Form submit={t.run} action={run}><Field label={t.token} rows={3} required bind:value={token} /></Form>
  {#if result}
    <div role="alert">
      <Notice tone={result.robot ? 'good' : 'error'}>{result.robot ? t.accepted(result.robot) : t.refused}</Notice>
    </div>
    <p class="muted small">{result.robot ? t.claims : t.unverifiedClaims}</p>
    <Code label={t.claims} text={result.claims.join('\n')} />
    <LocalTable
      label={t.verdicts}
      name="verdicts"
      columns={[t.trust, words.test.result, words.test.finding]}
      rows={result.trusts}
    >
      {#snippet row({ name, accepts, reason })}
        <td>{name}</td>
        <td><Status tone={accepts ? 'good' : 'error'}>{accepts ? t.accepts : t.refuses}</Status></td>
        <td class="long">{messageOf(reason)}</td>
      {/snippet}
      {#snippet empty()}<Empty text={t.noTrust} />{/snippet}
    </LocalTable>
  {/if}
</Card>

<style>
  .long {
    overflow-wrap: anywhere;
  }
</style>
