<!-- The default retention rules that a project follows, and when they delete. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { link } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Card, Table, Time } from '@/parts';
  import t from '@text/retention';
  import TagRuleCells from './TagRuleCells.svelte';

  let { defaults }: { defaults: Api['DefaultRetention'] } = $props();
</script>

<Card title={t.followed.title} lead={t.followed.lead}>
  {#snippet actions()}
    {#if session.isAdmin}<a class="button" href={link('/settings')}>{t.followed.edit}</a>{/if}
  {/snippet}
  <dl class="facts">
    <dt>{t.runs.schedule}</dt>
    <dd>{defaults.schedule === 'off' ? t.followed.off : defaults.schedule}</dd>
    {#if defaults.next_run}<dt>{t.followed.nextRun}</dt>
      <dd><Time at={defaults.next_run} /></dd>{/if}
  </dl>
  <Table label={t.followed.title} columns={[t.name, t.repositories, t.tags, t.keeps]} rows={defaults.rules}>
    {#snippet row(rule)}<TagRuleCells {rule} showsLimit />{/snippet}
  </Table>
</Card>
