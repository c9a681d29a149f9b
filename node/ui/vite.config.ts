// Builds the console into `dist`, compressed, as the node embeds it. `npm run dev` serves it in front of a running node.
import { svelte } from '@sveltejs/vite-plugin-svelte';
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';
import { defineConfig, type Plugin } from 'vite';

const source = (path: string) => fileURLToPath(new URL(`src/${path}`, import.meta.url));

const compress: Plugin = {
  name: 'compress',
  writeBundle({ dir }) {
    for (const entry of readdirSync(dir!, { recursive: true, withFileTypes: true })) {
      if (!entry.isFile()) continue;
      const path = join(entry.parentPath, entry.name);
      writeFileSync(`${path}.gz`, gzipSync(readFileSync(path), { level: 9 }));
      rmSync(path);
    }
  },
};

// The node compares Origin with Host, so Host must stay as the browser sent it.
const node = { target: process.env.PORTOLAN_URL ?? 'http://127.0.0.1:5000', changeOrigin: false };

export default defineConfig({
  base: '/ui/',
  plugins: [svelte(), compress],
  resolve: { alias: { '@text': source('text/en'), '@': source('') } },
  cacheDir: process.env.VITE_CACHE,
  server: { proxy: { '/api': node, '/c/': node } },
  build: {
    target: ['chrome123', 'firefox120', 'safari17.5'],
    // The content security policy allows no data: addresses.
    assetsInlineLimit: 0,
    cssCodeSplit: false,
    // For the SBOM and the licence texts of `deploy/build`.
    license: { fileName: 'libraries.json' },
    modulePreload: { polyfill: false },
    reportCompressedSize: false,
    rolldownOptions: {
      checks: { pluginTimings: false },
      output: {
        codeSplitting: { groups: [{ name: 'shared', test: /svelte\/src|lucide|src\/(api|frame|parts)\/(?!Chart)/ }] },
      },
    },
  },
});
