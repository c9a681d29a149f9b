// Short messages after an action, and questions before one.

export interface Toast {
  id: number;
  text: string;
  isError: boolean;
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
  feedback.toasts = [...feedback.toasts, { ...toast, id }].slice(-MOST_TOASTS);
  // What needs reading or a decision stays until it is dismissed.
  if (!toast.isError && !toast.undo) setTimeout(() => dismiss(id), 6_000);
}

export function dismiss(id: number) {
  feedback.toasts = feedback.toasts.filter((toast) => toast.id !== id);
}

export function notify(text: string, undo?: Toast['undo']) {
  show({ text, undo, isError: false });
}

export function messageOf(error: unknown): string {
  const text = error instanceof Error ? error.message : String(error);
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Runs an action that needs no question, and reports how it ended. */
export async function attempt(action: () => Promise<unknown>, done?: string) {
  try {
    await action();
    if (done) notify(done);
  } catch (error) {
    show({ text: messageOf(error), isError: true });
  }
}

/** Asks before an action that removes something. */
export function confirm(question: Question) {
  feedback.question = question;
}
