// The fields, flags and commands that a message of the node names, in the words of the console.
// A message names a field by its key in the request. `node/cli/src/field_flags.rs` reads it by the same rule.
import t from '@text/places';

/** The labels of fields, by their keys. */
export type Labels = Map<string, string>;

const SUBJECT = /^`?(\w+)`?(?=:| (?:must|may|takes|needs|names|holds|can't|is missing|is required)\b| ")/;
/** Such as "a label's name is empty", or "a user name must". */
const DESCRIBED = /^an? (?:[a-z]+(?: [a-z]+)?'s|user|group) (\w+) /;

/** The key of the field that a message is about. */
export function subjectOf(message: string): string | undefined {
  return (SUBJECT.exec(message) ?? DESCRIBED.exec(message))?.[1].toLowerCase();
}

/** The flag of a list is singular, and that of a secret names a file. */
function labelOfFlag(flag: string, labels: Labels) {
  const key = flag.replace(/-file$/, '').replaceAll('-', '_');
  return labels.get(key) ?? labels.get(`${key}s`);
}

/** Writes labels in place of keys and flags. Quoted text is what the user typed, and a command stays whole. */
export function withLabels(message: string, labels: Labels): string {
  const named = /"[^"]*"|`portolan [^`]*`|`(\w+)`|(?<![^ (])(?:--([a-z][a-z-]+)|([a-z]+(?:_[a-z]+)+))(?![^ ,.:;)])/g;
  const label = (text: string, found?: string) => (found ? t.quoted(found) : text);
  return withPlaces(message)
    .replace(SUBJECT, (text, key) => label(text, labels.get(key)))
    .replace(named, (text, quoted, flag, key) =>
      label(text, flag ? labelOfFlag(flag, labels) : labels.get(quoted ?? key)),
    );
}

/** Writes a page or a button in place of a command that does the same. Other commands stay. */
export function withPlaces(message: string): string {
  const reworded = t.phrases.reduce((text, [phrase, instead]) => text.replace(phrase, instead), message);
  return reworded.replace(/(with |by |[Rr]un )?`portolan ([^`]*)`/g, (text, verb: string | undefined, command) => {
    const page = t.pages.find(([commands]) => commands.test(command))?.[1];
    if (!page || verb?.endsWith('un ')) return text;
    return verb ? t.under(page) : t.quoted(page);
  });
}
