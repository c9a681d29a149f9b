// The words about directories, providers and workload trusts. A field of a form has its label, and may have a hint.
import { counted } from './frame';

const name = ['Name', 'Letters, digits and - _ .'];
const description = ['Description'];
const certificates = [
  'Certificates to trust',
  'As PEM. Needed if a private authority has signed the server’s certificate.',
];

export default {
  lead: 'People and workloads sign in with what they already have. Local accounts always work too.',
  tabs: { people: 'People', workloads: 'Workloads' },
  name: 'Name',
  state: 'State',
  accounts: 'Accounts',
  mappedGroups: 'Mapped groups',
  groupCount: (number: number) => counted(number, 'group'),
  more: 'More options',
  scopes: { subtree: 'All levels below', one: 'One level below', base: 'Only that entry' },
  secretAt: (site: string) => `It is kept at ${site} only, and never shown again.`,
  secretKept: 'Leave it empty to keep the present one.',
  secretAgain: 'Type it again: your change of the connection removes the present one.',
  edit: (name: string) => `Edit ${name}`,
  saved: (name: string) => `Saved ${name}.`,
  enable: 'Enable',
  disable: 'Disable',
  askDisable: (name: string) => `Disable ${name}?`,
  disableText:
    'Its people can no longer sign in, pull or push, also not with access keys. Their accounts and roles stay.',
  remove: (name: string) => `Delete ${name}`,
  askDelete: (name: string) => `Delete ${name}?`,
  deleteText:
    'A source with accounts must be disabled first. The accounts stay, but can’t sign in until you move them to another source.',
  deleted: (name: string) => `Deleted ${name}.`,

  list: {
    title: 'Directories and providers',
    lead: 'A person gets an account at the first sign-in. Map their groups to give them roles.',
    none: 'There are only local accounts. Add an LDAP directory or Active Directory, or an OpenID Connect provider such as Entra ID or Keycloak.',
  },

  ldap: {
    kind: 'LDAP directory',
    create: 'Add a directory',
    refresh: 'Read all people now',
    lastRefresh: 'All people read',
    refreshed: ({
      read,
      changed,
      refused,
      failed,
    }: {
      read: number;
      changed: number;
      refused: number;
      failed: number;
    }) =>
      `Read ${counted(read, 'account')}: ${changed} changed, ${refused} denied by the directory.` +
      (failed ? ` ${failed} failed; the node’s log has the reasons.` : ''),
    fields: {
      name,
      description,
      certificates,
      servers: ['Servers', 'ldaps://HOST, or ldap://HOST with StartTLS. One replica on each line.'],
      base_dn: ['Base DN', 'Where people are, such as ou=people,dc=example,dc=org.'],
      bind_dn: ['Search account', 'Its distinguished name. Empty: searches are anonymous.'],
      bind_password: ['Password of the search account'],
      admin_groups: [
        'Administrator groups',
        'Their members administer all of Portolan. One distinguished name on each line.',
      ],
      filter: ['Filter for people', 'What a person must match to sign in, such as (objectClass=person).'],
      scope: ['Search depth for people'],
      name_attribute: ['Attribute with the user name', 'Empty: uid, or sAMAccountName on Active Directory.'],
      id_attribute: ['Attribute with the stable id', 'Empty: entryUUID, or objectGUID on Active Directory.'],
      group_base_dn: ['Where groups are', 'Empty: the domain of the base DN.'],
      group_scope: ['Search depth for groups'],
      group_filter: ['Filter for groups', 'What a group must match to count.'],
      group_name_attribute: ['Attribute with a group’s name', 'Empty: cn.'],
      membership_attribute: ['Attribute with a person’s groups', 'Empty: memberOf.'],
      nested_groups: ['Count groups within groups'],
      referral_servers: ['Follow referrals to', 'One server on each line.'],
      refresh: ['Read all known people every', 'The default is 5m.'],
      timeout: ['Time limit of a request', 'The default is 5s. A sign-in has its own limit.'],
      plain: ['Use ldap:// without StartTLS', 'Passwords then travel unencrypted.'],
      insecure: ['Do not verify certificates', 'Others on the network can then read passwords.'],
    },
  },

  oidc: {
    kind: 'OpenID Connect provider',
    create: 'Add a provider',
    callback: 'Register this redirect URI at the provider, and the same for each site where people sign in',
    afterLogout: 'Register this as the redirect URI after a sign-out',
    fields: {
      name: ['Name', 'Shown on the sign-in page. Letters, digits and - _ .'],
      description,
      certificates,
      issuer: [
        'Issuer',
        'The URL below which /.well-known/openid-configuration is. It can’t change once people have signed in.',
      ],
      client_id: ['Client id'],
      client_secret: ['Client secret', 'Only an authority uses it: choose one under Site first.'],
      admin_groups: [
        'Administrator groups',
        'Their members administer all of Portolan. One on each line, as the provider names them.',
      ],
      logout: ['Signing out also ends the session at the provider'],
      scopes: [
        'Scopes',
        'Separated by commas. Empty: openid, and profile, email, groups and offline_access if they are offered.',
      ],
      user_claim: ['Claim with the user name', 'Empty: preferred_username, else email, else name.'],
      groups_claim: ['Claim with the groups', 'Empty: groups.'],
      group_filter: ['Filter for groups', 'A regular expression. Only groups that contain a match count.'],
      parameters: ['Further parameters of a sign-in', 'One NAME=VALUE on each line, such as prompt=consent.'],
      refresh: ['Ask about each person every', 'The default is 1h.'],
      public_client: ['The client has no secret'],
      insecure: [
        'Do not verify the certificate, and allow http://',
        'Others on the network can then sign in as anybody.',
      ],
    },
  },

  workload: {
    title: 'Workload trusts',
    lead: 'A CI job or a pod uses its own token as the password, and acts as a robot. No secret is stored there.',
    search: 'Search by name',
    none: 'There are no workload trusts. They work with GitHub Actions, GitLab CI and Kubernetes service accounts.',
    create: 'Add a workload trust',
    tokens: 'Tokens',
    deleteText: 'Its tokens can no longer sign in. The robot stays.',
    fields: {
      name,
      description,
      certificates,
      issuer: ['Issuer', 'Exactly as in the claim iss, such as https://token.actions.githubusercontent.com.'],
      audience: ['Audience', 'What the claim aud must contain: a name that only this registry uses, such as its host.'],
      claims: ['Claims', 'One NAME=VALUE on each line, such as repository_id=123. All must match exactly.'],
      robot: ['Robot', 'An existing robot, as NAME or PROJECT+NAME.'],
      keys: ['Key set of the issuer', 'As JWKS, for an issuer that authorities can’t reach. Empty: they fetch it.'],
      disabled: ['Disabled'],
    },
  },

  test: {
    title: 'Test',
    lead: 'Goes through a sign-in step by step. It changes nothing.',
    person: {
      ldap: 'Optional: a person to look up, with their groups.',
      oidc: 'Optional: a person who has signed in before.',
    },
    passwordHint: 'Optional. A wrong one counts towards the directory’s lockout.',
    run: 'Run the test',
    running: 'The test is running…',
    passed: 'All steps passed.',
    failed: 'The test failed.',
    steps: 'Steps',
    step: 'Step',
    result: 'Result',
    finding: 'Finding',
    stepPassed: 'Passed',
    stepFailed: 'Failed',
    groups: 'Groups of this person',
    groupsLead: 'Map a group, then give it roles under Users and groups.',
    searchGroups: 'Search groups',
    sourceGroup: 'Group at the source',
    nested: 'Through another group',
    mappedTo: 'Mapped to',
    map: 'Map',
    mapOne: (group: string) => `Map ${group}`,
    gives: 'Gives',
    nothing: 'No rights',
  },

  tokenTest: {
    title: 'Test a token',
    lead: 'Shows the claims of a token, and what each trust says to it.',
    token: 'Token',
    run: 'Test the token',
    accepted: (robot: string) => `The token signs in as ${robot}.`,
    refused: 'The token is denied.',
    claims: 'Its claims, as a trust names them',
    unverifiedClaims: 'Its claims, as a trust names them. They are not verified.',
    verdicts: 'Results',
    trust: 'Trust',
    accepts: 'Accepts',
    refuses: 'Denies',
    noTrust: 'No trust applies to it.',
  },
};
