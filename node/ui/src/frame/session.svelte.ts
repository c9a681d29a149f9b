// Who is signed in, and what the node says of itself.
import { api, body, send, type Api } from '@/api/client';
import type { Audience } from './pages';

class Session {
  info = $state.raw<Api['CallerSession']>();
  /** Set when a session ended without the user's doing. */
  expired = $state(false);
  /** The node's clock minus the browser's, in milliseconds. */
  clockOffset = 0;
  #newest: Promise<void> | undefined;
  #hasSignedOut = false;

  readonly user = $derived(this.info?.user ?? undefined);
  readonly isAdmin = $derived(this.user?.admin === true);
  /** An administrator or a fleet viewer. */
  readonly viewsFleet = $derived(this.user?.views_fleet === true);
  /** Changes whenever what was loaded may belong to somebody else. */
  readonly identity = $derived(`${this.user?.id} ${this.isAdmin} ${this.viewsFleet}`);

  belongsTo(audience: Audience): boolean {
    return { anybody: true, account: !!this.user, fleet: this.viewsFleet, admin: this.isAdmin }[audience];
  }

  /** Resolves once the newest answer is in, also if a later request overtakes this one. */
  refresh(): Promise<void> {
    const request: Promise<void> = body(api.GET('/mesh/session')).then((info) => {
      if (request !== this.#newest) return this.#newest;
      this.expired = !info.user && !this.#hasSignedOut && (this.expired || !!this.user);
      this.clockOffset = info.now - Date.now();
      this.info = info;
    });
    return (this.#newest = request);
  }

  async signIn(principal: string, password: string) {
    this.#hasSignedOut = false;
    await send(new Request('/c/login', { method: 'POST', body: new URLSearchParams({ principal, password }) }));
    await this.refresh();
  }

  async signOut() {
    this.#hasSignedOut = true;
    const own = await body(api.GET('/users/current')).catch(() => undefined);
    // The node may send the browser on to the provider, to end the session there too.
    if (own?.identity?.source.startsWith('oidc/')) return location.assign('/c/oidc/logout');
    await send(new Request('/c/log_out'));
    await this.refresh();
  }
}

export const session = new Session();
