// Labels and lists as people type them.
import t from '@text/mesh';

export const wordsOf = (text: string) => text.split(/[\s,;]+/).filter(Boolean);

export function parseLabels(text: string): Record<string, string> {
  const pairs = wordsOf(text.replace(/\s*=\s*/g, '=')).map((word) => {
    const pair = /^([^=]+)=(.+)$/.exec(word);
    if (!pair) throw new Error(t.badLabel(word));
    return pair.slice(1);
  });
  return Object.fromEntries(pairs);
}

export const labelWords = (labels: Record<string, string>) => Object.entries(labels).map((pair) => pair.join('='));
