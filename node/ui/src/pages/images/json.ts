// Reads JSON that anybody may have written. A value of the wrong type counts as absent.

const LONGEST_TEXT = 2_000;

export type Fields = Record<string, unknown>;

export const isFields = (value: unknown): value is Fields =>
  typeof value === 'object' && value !== null && !Array.isArray(value);
export const fields = (value: unknown): Fields => (isFields(value) ? value : {});
export const list = (value: unknown): unknown[] => (Array.isArray(value) ? value : []);
export const objects = (value: unknown): Fields[] => list(value).filter(isFields);

export function text(value: unknown, longest = LONGEST_TEXT): string {
  const whole = typeof value === 'string' || typeof value === 'number' ? String(value) : '';
  return whole.length > longest ? `${whole.slice(0, longest)}…` : whole;
}

/** Undefined if it is not JSON. */
export function parse(json: string | null | undefined): unknown {
  try {
    return JSON.parse(json ?? '');
  } catch {
    return undefined;
  }
}

/** Indented, unless that fails or makes it huge, as deep nesting does. */
export function indented(json: string): string {
  try {
    const pretty = JSON.stringify(JSON.parse(json), null, 2);
    return pretty.length > 4 * json.length + 1_000 ? json : pretty;
  } catch {
    return json;
  }
}

/** The entry of a table for a key from outside, which may be "constructor". */
export function entry<Value>(table: Record<string, Value>, key: string): Value | undefined {
  return Object.hasOwn(table, key) ? table[key] : undefined;
}
