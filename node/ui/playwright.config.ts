// The browser tests. Start them with `npm test`, which gives them a network of their own.
import { defineConfig } from '@playwright/test';
import { execSync } from 'node:child_process';

// The headless shell draws pages like the whole browser, with less processor time.
const find = 'command -v chromium-headless-shell || command -v chromium || command -v chromium-browser';
const chromium = process.env.CHROMIUM ?? execSync(find).toString().trim();

const patience = process.env.CI ? 60_000 : 20_000;

export default defineConfig({
  testDir: 'tests',
  outputDir: process.env.CONSOLE_RESULTS ?? 'test-results',
  workers: Number(process.env.CONSOLE_WORKERS ?? 1),
  // Limits for a hung test, many times what a busy machine needs.
  timeout: 300_000,
  expect: { timeout: patience },
  forbidOnly: !!process.env.CI,
  reporter: 'list',
  use: {
    actionTimeout: patience,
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
