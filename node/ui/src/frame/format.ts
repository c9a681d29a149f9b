// Numbers, sizes, times and commands as people read them.
import t from '@text/frame';

const numbers = new Intl.NumberFormat(t.locale, { maximumFractionDigits: 1 });
const dates = new Intl.DateTimeFormat(t.locale, { dateStyle: 'medium', timeStyle: 'long' });
const shortDates = new Intl.DateTimeFormat(t.locale, { dateStyle: 'medium', timeStyle: 'short' });
const clockTimes = new Intl.DateTimeFormat(t.locale, { timeStyle: 'medium' });
const relativeTimes = new Intl.RelativeTimeFormat(t.locale);
const percentages = new Intl.NumberFormat(t.locale, { style: 'percent', maximumFractionDigits: 1 });

export const count = (value: number) => numbers.format(value);
export const percent = (fraction: number) => percentages.format(fraction);
export const dateTime = (time: number) => dates.format(time);
export const dayAndTime = (time: number) => shortDates.format(time);
export const clockTime = (time: number) => clockTimes.format(time);

/** The order in which shop-2 comes before shop-10. */
export const byName = new Intl.Collator(t.locale, { numeric: true }).compare;

/** "shop-1, shop-2 and 7 more". */
export function someOf(names: string[], most = 4): string {
  const first = names.toSorted(byName).slice(0, most).join(', ');
  return names.length > most ? t.andMore(first, names.length - most) : first;
}

export function bytes(size: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  const power = Math.min(Math.floor(Math.log2(Math.max(size, 1)) / 10), units.length - 1);
  const value = size / 1024 ** power;
  return `${count(power === 0 || value >= 100 ? Math.round(value) : value)}\u00a0${units[power]}`;
}

function largestUnit(seconds: number): [number, 'day' | 'hour' | 'minute' | 'second'] {
  const size = Math.abs(seconds);
  if (size >= 2 * 86_400) return [Math.round(seconds / 86_400), 'day'];
  if (size >= 2 * 3_600) return [Math.round(seconds / 3_600), 'hour'];
  return size >= 60 ? [Math.trunc(seconds / 60), 'minute'] : [Math.round(seconds), 'second'];
}

export function duration(seconds: number): string {
  const [value, unit] = largestUnit(seconds);
  return value.toLocaleString(t.locale, { style: 'unit', unit, unitDisplay: 'long' });
}

export function milliseconds(value: number): string {
  return `${count(value >= 10 ? Math.round(value) : value)}\u00a0ms`;
}

/** "3 minutes ago" for negative seconds, "in 3 minutes" for positive ones. */
export function relative(seconds: number): string {
  return Math.abs(seconds) < 10 ? t.justNow : relativeTimes.format(...largestUnit(seconds));
}

/** Milliseconds since 1970. Harbor's API writes "never" as a date in the year 1. */
export function instant(time: number | string | null | undefined): number | undefined {
  const value = typeof time === 'string' ? Date.parse(time) : time;
  return value && value > 0 && value < 8.64e15 ? value : undefined;
}

export const shortDigest = (digest: string) => digest.slice(digest.indexOf(':') + 1).slice(0, 12);

/** The name by which this browser reached the node, for `docker` commands. */
export const host = location.host;

/** The flag that helm and oras need for this node, with a space before it. */
export const plainHttp = location.protocol === 'http:' ? ' --plain-http' : '';

function shellWord(value: string | number): string {
  // Pasted into a terminal, a control character would act as a key, whatever quotes stand around it.
  const text = String(value).replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, '\ufffd');
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}

/** A command line in which each value stays one word, whatever it holds: shell`docker login -u ${name}`. */
export function shell(parts: TemplateStringsArray, ...values: (string | number)[]): string {
  return String.raw({ raw: parts }, ...values.map(shellWord));
}
