// The three kinds of identity sources: the fields of their forms, and their routes.
import { api, at, body, type Api } from '@/api/client';
import { withLabels } from '@/frame/fields';
import { link, type Query } from '@/frame/router.svelte';
import t from '@text/identity';

export interface Sources {
  ldap: Api['LdapDirectoryResp'];
  oidc: Api['OidcProviderInfo'];
  workload: Api['WorkloadTrustInfo'];
}
export type SourceKind = keyof Sources;
export type Source = Sources[SourceKind];
export type Change = Record<string, string | string[] | boolean>;

/** `list` has one value on each line. `document` is a longer text, such as PEM. */
export type Input = 'text' | 'list' | 'document' | 'switch' | 'scope' | 'secret';

export interface SourceForm<Key extends string = string> {
  main: Partial<Record<Key, Input>>;
  more: Partial<Record<Key, Input>>;
  required: Key[];
  /** The values of a new source that are not empty. */
  defaults?: Partial<Record<Key, string | boolean>>;
  /** The node drops the secret when one of these fields changes. */
  secretFollows?: Key[];
}

export const FORMS: { [Kind in SourceKind]: SourceForm<keyof Sources[Kind] & string> } = {
  ldap: {
    main: {
      name: 'text',
      servers: 'list',
      base_dn: 'text',
      bind_dn: 'text',
      bind_password: 'secret',
      certificates: 'document',
      admin_groups: 'list',
    },
    more: {
      description: 'text',
      filter: 'text',
      scope: 'scope',
      name_attribute: 'text',
      id_attribute: 'text',
      group_base_dn: 'text',
      group_scope: 'scope',
      group_filter: 'text',
      group_name_attribute: 'text',
      membership_attribute: 'text',
      nested_groups: 'switch',
      referral_servers: 'list',
      refresh: 'text',
      timeout: 'text',
      plain: 'switch',
      insecure: 'switch',
    },
    required: ['name', 'servers', 'base_dn'],
    defaults: { scope: 'subtree', group_scope: 'subtree', nested_groups: true },
    secretFollows: ['servers', 'referral_servers', 'bind_dn', 'plain', 'insecure'],
  },
  oidc: {
    main: {
      name: 'text',
      issuer: 'text',
      client_id: 'text',
      client_secret: 'secret',
      admin_groups: 'list',
      logout: 'switch',
    },
    more: {
      description: 'text',
      certificates: 'document',
      scopes: 'text',
      user_claim: 'text',
      groups_claim: 'text',
      group_filter: 'text',
      parameters: 'list',
      refresh: 'text',
      public_client: 'switch',
      insecure: 'switch',
    },
    required: ['name', 'issuer', 'client_id'],
    secretFollows: ['issuer', 'client_id', 'insecure'],
  },
  workload: {
    main: { name: 'text', issuer: 'text', audience: 'text', claims: 'list', robot: 'text' },
    more: { description: 'text', keys: 'document', certificates: 'document', disabled: 'switch' },
    required: ['name', 'issuer', 'audience', 'claims', 'robot'],
  },
};

const LISTS = { ldap: '/identity/directories', oidc: '/identity/providers', workload: '/identity/workloads' } as const;
const DIRECTORY = '/identity/directories/{directory_id}';
const PROVIDER = '/identity/providers/{provider_id}';
const TRUST = '/identity/workloads/{trust_id}';

/** The options of a request about a source of any kind. Each route takes its own variable. */
function about(id: number | string, site?: string) {
  const text = String(id);
  return { params: { path: { directory_id: text, provider_id: text, trust_id: text } }, ...at(site) };
}

export const sourceLink = (kind: string, id: number, query?: Query) => link(`/identity/${kind}/${id}`, query);

/** Directories and providers. */
export const listSources = (site?: string) => body(api.GET('/identity/sources', at(site)));

export const loadSource = (kind: 'ldap' | 'oidc', id: string, site: string): Promise<Sources['ldap' | 'oidc']> =>
  kind === 'ldap' ? body(api.GET(DIRECTORY, about(id, site))) : body(api.GET(PROVIDER, about(id, site)));

/** Returns the new id. */
export async function createSource(kind: SourceKind, body: Change): Promise<number> {
  const { response } = await api.POST(LISTS[kind], { body });
  return Number(response.headers.get('Location')?.split('/').pop());
}

export const changeSource = (kind: SourceKind, id: number, body: Change, site?: string) =>
  api.PUT(({ ldap: DIRECTORY, oidc: PROVIDER, workload: TRUST } as const)[kind], { ...about(id, site), body });

export const deleteSource = (kind: SourceKind, id: number) =>
  api.DELETE(({ ldap: DIRECTORY, oidc: PROVIDER, workload: TRUST } as const)[kind], about(id));

export const refreshDirectory = (id: number, site: string) => body(api.POST(`${DIRECTORY}/refresh`, about(id, site)));

/** A text of the node about a source, with the labels of its form in place of flags. */
export function inFormWords(text: string, kind: SourceKind): string {
  const fields: Record<string, string[]> = t[kind].fields;
  return withLabels(text, new Map(Object.entries(fields).map(([key, [label]]) => [key, label])));
}
