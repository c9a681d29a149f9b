// Nodes that form a mesh, and the lines between them.
import { expect } from '@playwright/test';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Site } from './site';

export class Nodes {
  #folder = mkdtempSync(join(tmpdir(), 'console-'));
  #sites: Site[] = [];
  #joined = new Map<Site, string[]>();
  #cut = new Set<Site>();
  #endings: (() => void)[] = [];

  /** A machine whose node has not been started. `settings` are lines of TOML with dotted keys. */
  machine(name: string, settings?: string): Site {
    const site = new Site(this.#folder, name, settings);
    this.#sites.push(site);
    return site;
  }

  /** The first site of a new mesh. */
  async first(settings?: string): Promise<Site> {
    const site = await this.machine('first', settings).start();
    site.name = (await site.api('GET', '/mesh/sites')).site;
    return site;
  }

  /** A further site, where admin may sign in. Await one join before the next. `invitation` has fields of the API's InviteReq. */
  async join(authority: Site, name: string, invitation: object = {}): Promise<Site> {
    const { token } = await authority.api('POST', '/mesh/invitations', { site: name, ...invitation });
    // Administrators sign in only at authorities, unless they are given other sites.
    this.#joined.set(authority, [...(this.#joined.get(authority) ?? []), name]);
    await authority.run('user', 'login-at', 'admin', ...this.#joined.get(authority)!);
    const site = this.machine(name);
    await site.run('mesh', 'join', token);
    await site.start();
    await site.learns('/api/v2.0/users/current');
    return site;
  }

  /** Drops all packets of the mesh to and from a site. Its clients still reach it. */
  cut(site: Site) {
    const everybody = this.#sites.map(({ meshPort }) => meshPort).join(', ');
    // A site that dials by TCP does so from any port, so TCP is dropped for all.
    nftables(`table inet cut${site.port} { chain input { type filter hook input priority 0;
      udp sport ${site.meshPort} drop; udp dport ${site.meshPort} drop; tcp dport { ${everybody} } drop; }; }`);
    this.#cut.add(site);
  }

  heal(site: Site) {
    if (this.#cut.delete(site)) nftables(`delete table inet cut${site.port}`);
  }

  /** For other servers of the test. */
  atEnd(stop: () => void) {
    this.#endings.push(stop);
  }

  async end() {
    for (const stop of this.#endings) stop();
    for (const site of this.#sites) this.heal(site);
    await Promise.all(this.#sites.map((site) => site.stop('SIGKILL')));
    rmSync(this.#folder, { recursive: true });
  }
}

function nftables(rules: string) {
  expect(process.env.CONSOLE_OWN_NETWORK, 'run by `npm test`, which makes a network namespace').toBe('1');
  execFileSync('nft', [rules]);
}
