// What a person has changed in a form, for routes that take a whole list.

/** The entries that were added to a list, and those that were removed. */
export const listChanges = (before: string[], after: string[]) => ({
  add: after.filter((entry) => !before.includes(entry)),
  remove: before.filter((entry) => !after.includes(entry)),
});

/** The node's present list with the changes of a form, so that those of others stay. */
export function withListChanges(present: string[], before: string[], after: string[]): string[] {
  const { add, remove } = listChanges(before, after);
  return [...new Set([...present, ...add])].filter((entry) => !remove.includes(entry));
}
