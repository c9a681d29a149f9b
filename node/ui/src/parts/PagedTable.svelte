<!-- A list that the node searches, sorts and pages. Put it into a Card. -->
<script lang="ts" generics="Row">
  import type { Paged } from '@/api/client';
  import { resource, type Freshness } from '@/frame/resource.svelte';
  import { ListView, PAGE_SIZE, type ListProps } from './list.svelte';
  import ListPage from './ListPage.svelte';
  import ListTools from './ListTools.svelte';
  import Load from './Load.svelte';
  import type { PageQuery } from './types';

  interface Props extends ListProps<Row> {
    load: (query: PageQuery, search: string) => Promise<Paged<Row>>;
    fresh: Freshness;
  }
  let { load, fresh, ...list }: Props = $props();

  const view = new ListView(() => list);
  // svelte-ignore state_referenced_locally (a list keeps its topics)
  const page = resource(
    () => load({ page: view.page, page_size: PAGE_SIZE, sort: view.sort }, view.search.trim()),
    fresh,
  );
</script>

<ListTools {view} search={list.search} tools={list.tools} />
<Load from={page}>
  {#snippet children({ items, total })}<ListPage {...list} {view} {items} {total} />{/snippet}
</Load>
