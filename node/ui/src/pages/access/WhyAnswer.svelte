<!-- The node's verdict on an account, an action and an image, with each rule that it checked. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { messageOf } from '@/frame/feedback.svelte';
  import { shell } from '@/frame/format';
  import { projectLink } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { link } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Card, Command, Load, Notice, Prose, Table } from '@/parts';
  import access from '@text/access';

  let { account, action, image }: { account: string; action: string; image: string } = $props();

  const t = access.why;
  const answer = resource(
    () => body(api.GET('/mesh/why', { params: { query: { principal: account, action, image } } })),
    {
      topics: ['access'],
    },
  );
  const project = $derived(image.split(/[/:@]/)[0]);
  /** The node's words start in lower case. */
  const capital = messageOf;
</script>

{#if answer.error?.status === 403}
  <Notice tone="info">{t.onlyOwn}</Notice>
{:else}
  <Load from={answer}>
    {#snippet children({ allowed, rights_only, steps })}
      {const advice = $derived(steps.find(({ rule }) => rule === 'advice'))}
      <Card title={t.result}>
        {#if rights_only}
          <Notice tone="info"><strong>{t.rightsOnly(account, action, image)}</strong></Notice>
        {:else}
          <Notice tone={allowed ? 'good' : 'error'}>
            <strong>{(allowed ? t.allowed : t.denied)(account, action, image)}</strong>
          </Notice>
        {/if}
        <Table label={t.steps} columns={[t.rule, t.finding]} rows={steps.filter((step) => step !== advice)}>
          {#snippet row({ rule, outcome })}
            <td>{capital(rule)}</td>
            <td><Prose text={outcome} /></td>
          {/snippet}
        </Table>
      </Card>
      {#if advice}
        <Card title={t.next}>
          <p>{capital(advice.outcome)}</p>
          <!-- The node answers about others only to those who manage the project. -->
          {#if account !== session.user?.name}
            <div class="row">
              {#if steps.some(({ rule }) => rule === 'membership')}
                <a class="button" href={projectLink(project, { tab: 'members' })}>{t.members(project)}</a>
              {:else if session.isAdmin && steps.some(({ rule }) => rule === 'robot')}
                <a class="button" href={link('/robots', { q: account })}>{t.openRobot}</a>
              {:else if steps.some(({ rule }) => rule === 'robot')}
                <a class="button" href={projectLink(project, { tab: 'robots' })}>{t.robots(project)}</a>
              {/if}
            </div>
          {/if}
        </Card>
      {/if}
      {#if ['pull', 'push', 'delete'].includes(action)}<Command
          label={t.command}
          text={shell`portolan why denied ${image} --as ${account} --action ${action}`}
        />{/if}
    {/snippet}
  </Load>
{/if}
