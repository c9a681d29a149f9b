<!-- A list that is loaded whole, and searched, sorted and paged in the browser. Put it into a Card. -->
<script lang="ts" generics="Row">
  import { byName } from '@/frame/format';
  import { ListView, PAGE_SIZE, type ListProps } from './list.svelte';
  import ListPage from './ListPage.svelte';
  import ListTools from './ListTools.svelte';

  interface Props extends ListProps<Row> {
    rows: readonly Row[];
    /** The text in which a search looks. */
    searched?: (row: Row) => string;
    /** The value of a row for each `sort` key of the columns. */
    sortBy?: Record<string, (row: Row) => string | number>;
  }
  let { rows, searched, sortBy = {}, ...list }: Props = $props();

  const view = new ListView(() => list);

  const shown = $derived.by(() => {
    const wanted = view.search.trim().toLowerCase();
    const found = rows.filter((row) => !wanted || !searched || searched(row).toLowerCase().includes(wanted));
    const key = view.sort?.replace(/^-/, '') ?? '';
    if (!Object.hasOwn(sortBy, key)) return found;
    const direction = view.sort === key ? 1 : -1;
    return found.sort((one, other) => {
      const [a, b] = [sortBy[key](one), sortBy[key](other)];
      return direction * (typeof a === 'number' && typeof b === 'number' ? a - b : byName(`${a}`, `${b}`));
    });
  });
  const items = $derived(shown.slice((view.page - 1) * PAGE_SIZE, view.page * PAGE_SIZE));
</script>

<ListTools {view} search={rows.length ? list.search : undefined} tools={list.tools} />
<ListPage {...list} {view} {items} total={shown.length} />
