// Types that several parts share.

export type Tone = 'good' | 'warning' | 'error' | 'info' | 'neutral';

/** What a PagedTable asks for. Name this type in `load`, or the type of the rows is not inferred. */
export interface PageQuery {
  page: number;
  page_size: number;
  sort?: string;
}

export type Column =
  | string
  | {
      label: string;
      /** The key for `sort`, if the list can be sorted by this column. */
      sort?: string;
      /** Numbers and buttons stand at the right. Give their cells the class `end`. */
      end?: boolean;
      /** The heading is only for screen readers. */
      hidden?: boolean;
    };
