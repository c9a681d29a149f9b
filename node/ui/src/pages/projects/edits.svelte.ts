// The fields of a form over data that changes live.

/** Untouched fields follow the node, so that saving never writes back what somebody else has changed meanwhile. */
export function edits<Values extends object>(saved: () => Values) {
  let changed = $state.raw<Partial<Values>>({});
  const fields = {} as Values;
  for (const key of Object.keys(saved()) as (keyof Values)[]) {
    Object.defineProperty(fields, key, {
      get: () => (key in changed ? changed[key] : saved()[key]),
      set: (value) => (changed = { ...changed, [key]: value }),
    });
  }
  $effect(() => {
    const open = Object.entries(changed).filter(([key, value]) => value !== saved()[key as keyof Values]);
    if (open.length < Object.keys(changed).length) changed = Object.fromEntries(open) as Partial<Values>;
  });
  return {
    fields,
    /** Only the fields that differ from what is saved. */
    get changed() {
      return changed;
    },
    reset: () => (changed = {}),
  };
}
