// Fails if a template holds words. They belong into `src/text`, where they can be translated.
import { readdirSync, readFileSync } from 'node:fs';
import { parse } from 'svelte/compiler';

const SPOKEN = ['aria-label', 'title', 'alt', 'label', 'hint', 'lead', 'submit', 'search', 'note', 'otherwise'];

function* words(node) {
  if (node === null || typeof node !== 'object') return;
  if (node.type === 'Text' && /\p{L}{2}/u.test(node.data)) yield node.data.trim();
  const isTechnical = node.type === 'Attribute' ? !SPOKEN.includes(node.name) : node.type === 'StyleDirective';
  if (!isTechnical) for (const child of Object.values(node)) yield* words(child);
}

for (const name of readdirSync('src', { recursive: true }).filter((name) => name.endsWith('.svelte'))) {
  for (const text of words(parse(readFileSync(`src/${name}`, 'utf8'), { modern: true }).fragment)) {
    console.error(`src/${name}: move to src/text: ${text}`);
    process.exitCode = 1;
  }
}
