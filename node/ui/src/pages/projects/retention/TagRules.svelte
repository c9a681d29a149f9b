<!-- The retention rules or the immutability rules of a project, or the default retention rules. -->
<script lang="ts">
  import { confirm } from '@/frame/feedback.svelte';
  import { resource } from '@/frame/resource.svelte';
  import type { May } from '@/frame/rights.svelte';
  import { Card, Empty, Load, LocalTable } from '@/parts';
  import common from '@text/frame';
  import t from '@text/retention';
  import { deleteRule, loadRules, RESOURCES, type Rule, type RuleKind } from './rules';
  import TagRuleCells from './TagRuleCells.svelte';
  import TagRuleDialog from './TagRuleDialog.svelte';

  interface Props {
    kind: RuleKind;
    /** Default rules have none. */
    project?: string;
    may: May;
    /** Gets the rules as a text, which changes only when they do. */
    onload?: (rules: string) => void;
  }
  let { kind, project = '', may, onload }: Props = $props();

  const words = $derived(t[kind]);
  const rules = resource(() => loadRules(kind, project), { topics: ['access'], every: 15_000 });
  $effect(() => onload?.(JSON.stringify(rules.data)));
  let draft = $state<{ of?: Rule }>();

  // Retention rules decide what is deleted, so the node also asks for the right to delete.
  const mayChange = (action: 'create' | 'update' | 'delete') =>
    may(RESOURCES[kind], action) && (kind !== 'retention' || may('artifact', 'delete'));

  const remove = ({ id, name }: Rule) =>
    confirm({
      title: t.remove(name),
      text: words.removeText,
      submit: common.delete,
      action: () => deleteRule(kind, project, id),
    });
</script>

<Card title={words.title} lead={words.lead}>
  {#snippet actions()}
    {#if mayChange('create')}<button onclick={() => (draft = {})}>{words.create}</button>{/if}
  {/snippet}
  <Load from={rules}>
    {#snippet children(rows)}
      <LocalTable
        label={words.title}
        name={kind}
        columns={[
          t.name,
          t.repositories,
          t.tags,
          ...(kind === 'immutable' ? [] : [t.keeps]),
          { label: common.actions, end: true, hidden: true },
        ]}
        {rows}
        key={({ id }) => id}
      >
        {#snippet row(rule)}
          <TagRuleCells {rule} showsLimit={kind !== 'immutable'} />
          <td class="end">
            <div class="row">
              {#if mayChange('update')}
                <button class="small" aria-label={t.edit(rule.name)} onclick={() => (draft = { of: rule })}>
                  {common.edit}
                </button>
              {/if}
              {#if mayChange('delete')}
                <button class="small" aria-label={t.remove(rule.name)} onclick={() => remove(rule)}>
                  {common.delete}
                </button>
              {/if}
            </div>
          </td>
        {/snippet}
        {#snippet empty()}<Empty text={words.none} />{/snippet}
      </LocalTable>
    {/snippet}
  </Load>
</Card>

{#if draft}<TagRuleDialog {kind} {project} given={draft.of} onclose={() => (draft = undefined)} />{/if}
