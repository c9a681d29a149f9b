// Fails unless `dist` holds what `src` builds. Contents are compared unpacked: zlib's bytes differ between machines.
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { build } from 'vite';

function contents(folder) {
  const names = readdirSync(folder, { recursive: true }).filter((name) => name.endsWith('.gz'));
  return new Map(names.map((name) => [name, gunzipSync(readFileSync(join(folder, name))).toString()]));
}

const outDir = mkdtempSync(join(tmpdir(), 'console-'));
await build({ logLevel: 'warn', build: { outDir, emptyOutDir: true } });
const [built, committed] = [contents(outDir), contents('dist')];
rmSync(outDir, { recursive: true });

const names = [...new Set([...built.keys(), ...committed.keys()])];
const different = names.filter((name) => built.get(name) !== committed.get(name));
if (different.length) {
  console.error(`dist is out of date (${different.length} files, such as ${different[0]}): run \`npm run build\``);
  process.exit(1);
}
console.log(`dist is up to date: ${names.length} files`);
