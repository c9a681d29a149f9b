// The setting `banner_message`: plain text, or the JSON that Harbor's portal and its Terraform provider write.
import type { Tone } from '@/parts/types';

export interface Banner {
  message: string;
  tone: Tone;
  closable: boolean;
  /** The fields of the JSON, so that an edit of the message keeps the others. */
  fields?: Record<string, unknown>;
}

const TONES: Record<string, Tone> = { success: 'good', warning: 'warning', danger: 'error' };
const DAY = 86_400_000;

export function readBanner(setting: string): Banner {
  try {
    const fields = JSON.parse(setting);
    if (fields?.constructor === Object) {
      const tone = Object.hasOwn(TONES, fields.type) ? TONES[fields.type] : 'info';
      return { message: String(fields.message ?? ''), tone, closable: fields.closable === true, fields };
    }
  } catch {
    // It is plain text.
  }
  return { message: setting, tone: 'info', closable: false };
}

export function withMessage(setting: string, message: string): string {
  const { fields } = readBanner(setting);
  return fields && message ? JSON.stringify({ ...fields, message }) : message;
}

/** A date that is absent or unreadable is no limit. The last day counts in full. */
export function isShown({ message, fields }: Banner, now: number): boolean {
  const [from, to] = [fields?.fromDate, fields?.toDate].map((date) => Date.parse(String(date)));
  return !!message.trim() && !(now < from) && !(now >= to + DAY);
}
