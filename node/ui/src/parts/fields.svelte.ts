// The fields of a form, so that the form can show an error at the field that it names.
import { getContext, setContext } from 'svelte';
import { messageOf } from '@/frame/feedback.svelte';
import { subjectOf, withLabels } from '@/frame/fields';

export interface FormField {
  /** Its keys in the request, and other words that the node's messages have for it. */
  keys: string[];
  label: string;
}

export class FormFields {
  readonly all = new Set<FormField>();
  /** Without `field` the error is of the whole form. */
  failure = $state.raw<{ text: string; field?: FormField }>();

  fail(error: unknown) {
    const message = error instanceof Error ? error.message : String(error);
    const subject = subjectOf(message) ?? '';
    const field = [...this.all].find(({ keys }) => keys.includes(subject));
    const labels = new Map([...this.all].flatMap(({ keys, label }) => keys.map((key) => [key, label] as const)));
    // The label stands right above the message.
    const text = field ? message.replace(/^\w+: /, '') : message;
    this.failure = { field, text: messageOf(withLabels(text, labels)) };
  }
}

export const provideFields = () => setContext(FormFields, new FormFields());
export const formFields = () => getContext<FormFields | undefined>(FormFields);
