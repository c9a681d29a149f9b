// A policy as the texts of a form, and back.
import type { Api } from '@/api/client';
import t from '@text/replication';

export type TextField = keyof typeof t.form.fields;

const WORDS = /[\s,;]+/;

/** How each list is split and joined. Labels and windows may hold spaces, and windows commas. */
const LISTS: Partial<Record<TextField, [RegExp, string]>> = {
  projects: [WORDS, ' '],
  repositories: [WORDS, ' '],
  tags: [WORDS, ' '],
  except_tags: [WORDS, ' '],
  media_types: [WORDS, ' '],
  platforms: [WORDS, ' '],
  sites: [/(?<![&=\s])[\s,;]+(?![&=!\s])/, ' '],
  allowed_regions: [WORDS, ' '],
  labels: [/,/, ', '],
  windows: [/;/, '; '],
};
const NUMBERS: TextField[] = ['newest', 'min_copies', 'priority'];
const FIELDS = Object.keys(t.form.fields) as TextField[];

/** A number of bytes in the largest unit that keeps it exact. */
function exactBytes(size: number): string {
  const units = { TiB: 2 ** 40, TB: 1e12, GiB: 2 ** 30, GB: 1e9, MiB: 2 ** 20, MB: 1e6, KiB: 1024, kB: 1000, B: 1 };
  const [unit, factor] = Object.entries(units).find(([, factor]) => size % factor === 0)!;
  return `${size / factor}${unit}`;
}

function textOf(field: TextField, policy?: Api['PolicyInfo']): string {
  const value = policy?.[field];
  if (!value || value === '0') return '';
  if (Array.isArray(value)) return value.join(LISTS[field]?.[1]);
  if (field === 'rate' || field === 'monthly_bytes') return exactBytes(Number(value)) + (field === 'rate' ? '/s' : '');
  return String(value);
}

export const listOf = (field: TextField, text: string) =>
  text.split(LISTS[field]![0]).flatMap((word) => word.trim() || []);

function valueOf(field: TextField, typed: string) {
  const text = typed.trim();
  if (LISTS[field]) return listOf(field, text);
  if (!NUMBERS.includes(field)) return text;
  if (!/^\d*$/.test(text)) throw new Error(t.form.notNumber(t.form.fields[field][0]));
  return Number(text);
}

export const formOf = (policy?: Api['PolicyInfo']) => ({
  ...(Object.fromEntries(FIELDS.map((field) => [field, textOf(field, policy)])) as Record<TextField, string>),
  name: policy?.name ?? '',
  description: policy?.description ?? '',
  mode: policy?.mode ?? 'eager',
  untagged: policy?.untagged ?? false,
  prune: policy?.prune ?? false,
  disabled: policy?.disabled ?? false,
});

/** The fields that the form hides for a proxy cache. They may have been filled in before it was chosen. */
const NOT_FOR_CACHES = [
  'newest',
  'except_tags',
  'versions',
  'labels',
  'media_types',
  'pushed_within',
  'pulled_within',
  'untagged',
  'min_copies',
  'allowed_regions',
  'prune',
  'rate',
  'monthly_bytes',
];

export function requestOf(form: ReturnType<typeof formOf>, ofCache = false): Api['PolicyReq'] {
  const texts = { ...form, schedule: form.mode === 'scheduled' ? form.schedule : '' };
  const values = Object.fromEntries(FIELDS.map((field) => [field, valueOf(field, texts[field])]));
  const entries = Object.entries({ ...form, ...values });
  return Object.fromEntries(entries.filter(([field]) => !ofCache || !NOT_FOR_CACHES.includes(field)));
}
