<!-- A table of rows that are all shown. On a phone each row becomes a block with named lines. -->
<script lang="ts" generics="Row">
  import ArrowDown from '@lucide/svelte/icons/arrow-down';
  import ArrowUp from '@lucide/svelte/icons/arrow-up';
  import type { Snippet } from 'svelte';
  import type { Column } from './types';

  interface Props {
    /** Its name for screen readers. */
    label: string;
    columns: Column[];
    rows: readonly Row[];
    /** Keeps a row's elements, and so the focus, when rows move. It must be unique. Default: the position. */
    key?: (row: Row) => unknown;
    /** The `<td>` cells of a row. */
    row: Snippet<[Row]>;
    /** `name` or `-name`. */
    sort?: string;
    onsort?: (sort: string) => void;
    /** For cells that explain themselves: on a phone they run on without names, and those of the class `minor` are left out. */
    dense?: boolean;
  }
  let { label, columns, rows, key, row, sort, onsort, dense }: Props = $props();

  const heads = $derived(columns.map((column) => (typeof column === 'string' ? { label: column } : column)));

  // Browsers share the width of a table badly among cells that may break anywhere, so only a table that is too wide has those.
  let isTight = $state(false);
  function watchWidth(frame: HTMLElement) {
    const observer = new ResizeObserver(() => {
      if (!isTight && frame.scrollWidth > frame.clientWidth) requestAnimationFrame(() => (isTight = true));
    });
    observer.observe(frame);
    observer.observe(frame.firstElementChild!);
    return () => observer.disconnect();
  }

  function nameCells(table: HTMLElement) {
    heads.forEach((head, index) =>
      table.style.setProperty(`--name-${index + 1}`, JSON.stringify(head.hidden ? '' : head.label)),
    );
  }
</script>

<!-- svelte-ignore a11y_no_noninteractive_tabindex (the keyboard must be able to scroll it) -->
<div role="group" aria-label={label} tabindex="0" {@attach watchWidth}>
  <table class={{ dense, tight: isTight }} aria-label={label} {@attach nameCells}>
    <thead>
      <tr>
        {#each heads as head, index (index)}
          {const order = $derived(
            head.sort && (sort === head.sort ? 'ascending' : sort === `-${head.sort}` && 'descending'),
          )}
          <th class={{ end: head.end }} scope="col" aria-sort={order || undefined}>
            {#if head.sort && onsort}
              <button onclick={() => onsort(order === 'ascending' ? `-${head.sort}` : head.sort!)}>
                {head.label}{#if order === 'ascending'}<ArrowUp />{:else if order}<ArrowDown />{/if}
              </button>
            {:else}
              <span class={{ 'for-readers': head.hidden }}>{head.label}</span>
            {/if}
          </th>
        {/each}
      </tr>
    </thead>
    <tbody>
      {#each rows as item, index (key ? key(item) : index)}<tr>{@render row(item)}</tr>{/each}
    </tbody>
  </table>
</div>

<style>
  div {
    position: relative;
    margin: 0 calc(-1 * var(--inset, 0px));
    overflow-x: auto;
    outline-offset: -2px;
  }
  :global(section) > div:last-child {
    margin-bottom: calc(-1 * var(--inset));
  }
  :global(section) > div:first-child {
    margin-top: calc(-1 * var(--inset));
    border-radius: var(--radius) var(--radius) 0 0;
  }
  table {
    width: 100%;
    border-collapse: collapse;
    font-variant-numeric: tabular-nums;
  }
  th {
    height: 2.1rem;
    background: var(--sunken);
    color: var(--muted);
    font-size: 0.75rem;
    font-weight: 600;
    text-align: start;
    white-space: nowrap;
  }
  th button {
    gap: 0.2rem;
    min-height: 1.5rem;
    padding: 0;
    border: 0;
    background: none;
    color: inherit;
    font: inherit;
  }
  th button :global(svg) {
    width: 0.8rem;
  }
  th,
  tr :global(td) {
    padding: 0.25rem 0.6rem;
  }
  tr > :global(:first-child) {
    padding-left: var(--inset, 0.6rem);
  }
  tr > :global(:last-child) {
    padding-right: var(--inset, 0.6rem);
  }
  tr :global(td) {
    height: 2.6rem;
    max-width: 28rem;
    padding-block: 0.35rem;
    border-top: 1px solid var(--line);
  }
  tr > :global(td:first-child) {
    font-weight: 500;
  }
  tr > :global(td:first-child .muted) {
    font-weight: 400;
  }
  tr > :global(.end) {
    text-align: end;
    white-space: nowrap;
  }
  @media (min-width: 40.01rem) {
    tr > :global(.end + :not(.end)) {
      padding-left: 1.75rem;
    }
    .tight tr > :global(td:not(.end)) {
      min-width: 6rem;
      overflow-wrap: anywhere;
    }
    .tight tr > :global(.end .row) {
      flex-wrap: wrap;
    }
  }
  tr > :global(.end .row) {
    flex-wrap: nowrap;
    justify-content: end;
  }
  tbody tr:hover {
    background: color-mix(in srgb, var(--sunken) 50%, transparent);
  }

  @media (max-width: 40rem) {
    table,
    tbody,
    tbody tr {
      display: block;
    }
    thead,
    tr :global(td:empty) {
      display: none;
    }
    tbody tr {
      padding: 0.6rem var(--inset, 0);
      border-top: 1px solid var(--line);
    }
    tbody tr > :global(td:nth-child(n)) {
      position: relative;
      height: auto;
      max-width: none;
      padding: 0.12rem 0;
      border: 0;
      text-align: start;
      white-space: normal;
      overflow-wrap: anywhere;
    }
    tbody tr > :global(td:not(:empty)) {
      display: block;
    }
    tbody tr > :global(td:nth-child(n + 2)) {
      min-height: 1.55rem;
      padding-left: 7rem;
    }
    tr > :global(.end .row) {
      flex-wrap: wrap;
      justify-content: start;
    }
    tr > :global(td::before) {
      position: absolute;
      left: 0;
      width: 6.6rem;
      overflow: hidden;
      color: var(--muted);
      text-overflow: ellipsis;
      white-space: nowrap;
    }
    tr > :global(td:nth-child(2)::before) {
      content: var(--name-2);
    }
    tr > :global(td:nth-child(3)::before) {
      content: var(--name-3);
    }
    tr > :global(td:nth-child(4)::before) {
      content: var(--name-4);
    }
    tr > :global(td:nth-child(5)::before) {
      content: var(--name-5);
    }
    tr > :global(td:nth-child(6)::before) {
      content: var(--name-6);
    }
    tr > :global(td:nth-child(7)::before) {
      content: var(--name-7);
    }
    tr > :global(td:nth-child(8)::before) {
      content: var(--name-8);
    }
    tr > :global(td:nth-child(9)::before) {
      content: var(--name-9);
    }
    .dense tbody tr {
      display: flex;
      flex-wrap: wrap;
      align-items: baseline;
      gap: 0.1rem 0.6rem;
    }
    .dense tbody tr > :global(td:nth-child(n)) {
      min-width: 0;
      min-height: 0;
      padding: 0;
    }
    .dense tbody tr > :global(td.end:last-child) {
      margin-left: auto;
    }
    .dense tbody tr > :global(td.minor),
    .dense tr > :global(td::before) {
      display: none;
    }
  }
</style>
