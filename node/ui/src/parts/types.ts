// Types that several parts share.

export type Tone = 'good' | 'warning' | 'error' | 'info' | 'neutral';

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
