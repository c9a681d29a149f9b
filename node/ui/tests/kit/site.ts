// A real node on the loopback, with its own folder and process.
import { expect } from '@playwright/test';
import { execFile, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';

export const PASSWORD = 'Compass-rose-1375';
const BINARY = resolve(process.env.PORTOLAN_BIN ?? '../../target/debug/portolan');

// The tests have a network of their own, so only their workers have to keep apart.
// Browsers refuse some ports below 10,100.
let nextPort = 11_000 + 1000 * (Number(process.env.TEST_WORKER_INDEX ?? 0) % 20);

export class Site {
  readonly port = nextPort++;
  readonly meshPort = nextPort++;
  readonly host = `127.0.0.1:${this.port}`;
  readonly url = `http://${this.host}`;
  readonly folder: string;
  #process: ChildProcess | undefined;

  /** `name` is replaced for a first site, which names itself. */
  constructor(
    parent: string,
    public name: string,
    settings = '',
  ) {
    this.folder = join(parent, `${name}-${this.port}`);
    mkdirSync(this.folder);
    const lines = [
      `storage.data = "${this.folder}/data"`,
      // How full this machine's disk is must decide no test.
      `storage.refuse_uploads_at = 100`,
      `storage.ballast = "1MiB"`,
      `http.listen = "${this.host}"`,
      `mesh.listen = "127.0.0.1:${this.meshPort}"`,
      `mesh.discover = "off"`,
      // Only a site that is given a scanner has one, whatever is installed.
      settings.includes('scan.trivy') ? '' : `scan.trivy = "off"`,
      settings,
    ];
    writeFileSync(join(this.folder, 'node.toml'), lines.join('\n'));
  }

  get pid() {
    return this.#process?.pid;
  }

  get #options() {
    return { cwd: this.folder, env: { PATH: process.env.PATH, HOME: this.folder, PORTOLAN_ADMIN_PASSWORD: PASSWORD } };
  }

  async start(): Promise<this> {
    const log = join(this.folder, 'log');
    const file = openSync(log, 'a');
    const node = spawn(BINARY, ['--config', 'node.toml', 'serve'], { ...this.#options, stdio: ['ignore', file, file] });
    this.#process = node;
    const isReady = () =>
      fetch(`${this.url}/readyz`).then(
        ({ ok }) => ok,
        () => false,
      );
    await expect.poll(async () => node.exitCode !== null || isReady(), { intervals: [50] }).toBe(true);
    if (node.exitCode !== null) throw new Error(`${this.name} did not start:\n${readFileSync(log, 'utf8')}`);
    return this;
  }

  async stop(signal: NodeJS.Signals = 'SIGTERM') {
    const node = this.#process;
    if (node?.exitCode === null && node.kill(signal)) await once(node, 'exit');
    this.#process = undefined;
  }

  /** Runs `portolan` on the node's machine, and returns what it prints. */
  async run(...words: string[]): Promise<string> {
    return (await promisify(execFile)(BINARY, ['--config', 'node.toml', ...words], this.#options)).stdout;
  }

  /** Sends a request, by default as admin. */
  request(path: string, init: RequestInit = {}, login = `admin:${PASSWORD}`): Promise<Response> {
    const authorization = `Basic ${Buffer.from(login).toString('base64')}`;
    return fetch(this.url + path, { ...init, headers: { authorization, ...init.headers } });
  }

  /** Calls the administration API as admin, and fails on a refusal. */
  async api(method: string, path: string, body?: unknown): Promise<any> {
    const headers = { 'content-type': 'application/json' };
    const response = await this.request(`/api/v2.0${path}`, { method, headers, body: JSON.stringify(body) });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path} at ${this.name}: ${response.status} ${text}`);
    return text ? JSON.parse(text) : undefined;
  }

  /** Waits until a GET of this path succeeds here, such as after a change at another site. */
  async learns(path: string) {
    await expect.poll(async () => (await this.request(path)).status, { message: `${this.name}: ${path}` }).toBe(200);
  }
}
