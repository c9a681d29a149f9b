// Fails if a template holds words. They belong into `src/text`, where they can be translated.
// Also fails if a text uses a word that the vocabulary has replaced.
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

const REPLACED = {
  offline: /\b(away|silent|cut off|out of reach)\b/i,
  'stored, pending or in the recycle bin': /\b(held|on hold)\b/i,
  remove: /\bretir(e|ed|ing)\b/i,
  'deny or block': /\b(refus(e|es|ed)|denials?|objections?)\b/i,
  'enable or disable': /\bswitch(ed)? (on|off)\b/i,
  'scan result': /\bverdicts?\b/i,
  signer: /\btrust entr/i,
};

for (const name of readdirSync('src/text/en')) {
  const source = readFileSync(`src/text/en/${name}`, 'utf8').replace(/\$\{[^}]*\}/g, '');
  for (const [text] of source.matchAll(/'[^'\n]*'|`[^`\n]*`/g)) {
    const word = Object.keys(REPLACED).find((word) => REPLACED[word].test(text));
    if (!word) continue;
    console.error(`src/text/en/${name}: say “${word}”: ${text}`);
    process.exitCode = 1;
  }
}
