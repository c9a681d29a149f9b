<!-- The cells of a table that describe one rule about tags. -->
<script lang="ts">
  import { Badge } from '@/parts';
  import t from '@text/retention';
  import type { Rule } from './rules';

  let { rule, showsLimit }: { rule: Rule; showsLimit: boolean } = $props();
</script>

{#snippet patterns(included: string[], excluded: string[])}
  {#if included.length}<code>{included.join(' ')}</code>{:else}{t.all}{/if}
  {#if excluded.length}<div class="muted small">{t.except(excluded)}</div>{/if}
{/snippet}

<td>
  {rule.name}
  {#if rule.disabled}<Badge>{t.disabled}</Badge>{/if}
</td>
<td>{@render patterns(rule.repositories, rule.except_repositories)}</td>
<td>
  {@render patterns(rule.tags, rule.except_tags)}
  {#if rule.versions}<div class="muted small">{t.inVersions(rule.versions)}</div>{/if}
  {#if rule.untagged}<div class="muted small">{t.andUntagged}</div>{/if}
  {#if rule.labels?.length}<div class="muted small">{t.withLabels(rule.labels)}</div>{/if}
</td>
{#if showsLimit}<td>{rule.keeps}</td>{/if}
