// The browser tests. Start them with `npm test`, which gives them a network of their own.
import { defineConfig } from '@playwright/test';
import { execSync } from 'node:child_process';

const chromium =
  process.env.CHROMIUM ?? execSync('command -v chromium || command -v chromium-browser').toString().trim();

export default defineConfig({
  testDir: 'tests',
  outputDir: process.env.CONSOLE_RESULTS ?? 'test-results',
  workers: Number(process.env.CONSOLE_WORKERS ?? 1),
  // Limits for a hung test, many times what a busy machine needs.
  timeout: 300_000,
  expect: { timeout: 40_000 },
  forbidOnly: !!process.env.CI,
  reporter: 'list',
  use: {
    actionTimeout: 40_000,
    viewport: { width: 1360, height: 860 },
    locale: 'en-GB',
    timezoneId: 'UTC',
    screenshot: 'only-on-failure',
    launchOptions: { executablePath: chromium, args: ['--disable-gpu', '--disable-quic'] },
  },
  projects: [
    { name: 'tests', testMatch: '*.test.ts' },
    { name: 'tools', testMatch: '*.tool.ts' },
  ],
});
