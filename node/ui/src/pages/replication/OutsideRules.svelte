<!-- The rules that copy images to and from outside registries. -->
<script lang="ts">
  import { allPages, api } from '@/api/client';
  import { resource } from '@/frame/resource.svelte';
  import { link } from '@/frame/router.svelte';
  import { Badge, Card, Empty, Load, LocalTable } from '@/parts';
  import words from '@text/replication';
  import OutsideRuleDialog from './OutsideRuleDialog.svelte';

  const t = words.outside;
  const rules = resource(() => allPages((query) => api.GET('/replication/policies', { params: { query } })), {
    topics: ['access'],
  });
  let isCreating = $state(false);
</script>

<Card title={words.tabs.outside} lead={t.lead}>
  {#snippet actions()}<button class="primary" onclick={() => (isCreating = true)}>{t.create}</button>{/snippet}
  <Load from={rules}>
    {#snippet children(rows)}
      <LocalTable
        label={words.tabs.outside}
        columns={[words.name, t.direction, t.repositories, t.when, t.runsAt]}
        {rows}
      >
        {#snippet row(rule)}
          <td>
            <a href={link(`/replication/rules/${rule.id}`)}>{rule.name}</a>
            {#if !rule.enabled}<Badge>{words.policies.disabled}</Badge>{/if}
          </td>
          <td>{t.way(rule.to, rule.from)}</td>
          <td>{rule.repositories || t.all}</td>
          <td>{rule.when}</td>
          <td>{rule.site}</td>
        {/snippet}
        {#snippet empty()}<Empty text={t.none} />{/snippet}
      </LocalTable>
    {/snippet}
  </Load>
</Card>

{#if isCreating}<OutsideRuleDialog onclose={() => (isCreating = false)} />{/if}
