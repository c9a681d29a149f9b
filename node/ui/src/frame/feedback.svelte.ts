// Short messages after an action, and questions before one.
import { withPlaces } from './fields';

export interface Toast {
  id: number;
  text: string;
  tone: 'good' | 'warning' | 'error';
  undo?: () => Promise<unknown>;
}

export interface Question {
  title: string;
  text: string;
  /** The label of the button that acts. */
  submit: string;
  /** For what can't be undone: a name that the user has to type. */
  typed?: string;
  /** An error is shown in the dialog, which stays open. */
  action: () => Promise<unknown>;
}

const MOST_TOASTS = 3;
let lastId = 0;

export const feedback = $state<{ toasts: Toast[]; question?: Question }>({ toasts: [] });

function show(toast: Omit<Toast, 'id'>) {
  const id = ++lastId;
  // Only the last action can be undone.
  feedback.toasts = [...feedback.toasts.filter(({ undo }) => !undo || toast.tone !== 'good'), { ...toast, id }].slice(
    -MOST_TOASTS,
  );
  // What needs reading or a decision stays until it is dismissed.
  if (toast.tone === 'good' && !toast.undo) setTimeout(() => dismiss(id), 6_000);
}

export function dismiss(id: number) {
  feedback.toasts = feedback.toasts.filter((toast) => toast.id !== id);
}

export function notify(text: string, undo?: Toast['undo']) {
  show({ text, undo, tone: 'good' });
}

/** For an action that succeeded and left something to do. */
export function warn(text: string) {
  show({ text, tone: 'warning' });
}

/** A text of the node as a sentence. A first word such as `shop-1` or `tier=store` keeps its case. */
export function messageOf(error: unknown): string {
  const text = error instanceof Error ? error.message : String(error);
  return withPlaces(text).replace(/^[a-z](?=[a-z']*(,? |$))/, (letter) => letter.toUpperCase());
}

/** Runs an action that needs no question, and reports how it ended. */
export async function attempt(action: () => Promise<unknown>, done?: string) {
  try {
    await action();
    if (done) notify(done);
  } catch (error) {
    show({ text: messageOf(error), tone: 'error' });
  }
}

/** Asks before an action that removes something. */
export function confirm(question: Question) {
  feedback.question = question;
}
