// The pages and buttons that stand for the commands in the node's messages.
import menu from './menu';

const quoted = (label: string) => `“${label}”`;

export default {
  quoted,
  under: (page: string) => `under ${quoted(page)}`,
  /** The start of a command, and the page that does the same. */
  pages: [
    [/^mesh (sites|status|pending|withdraw|invite|remove|revoke|label)\b/, menu.sites],
    [/^identity (?!.*--own-redirect-uri)(test|directory|provider|workload)\b|^identity$/, menu.identity],
    [/^(user (login-at|enable)|identity link|group create)\b/, menu.users],
    [/^upstream /, menu.upstreams],
    [/^(signer list|scanner ping)/, menu.security],
    [/^(recycle-bin list|project restore)/, menu.deleted],
    [/^conflicts list/, menu.conflicts],
    [/^replication policy /, menu.replication],
    [/^robot edit/, menu.robots],
    [/^settings set/, menu.settings],
    [/^config list/, menu.configuration],
    [/^problem list/, menu.home],
    [/^audit verify/, menu.audit],
    [/^prefetch$/, 'Prefetch'],
    [/^tag pending/, 'Pending tags'],
    [/^why pull/, 'The next pull'],
  ] as [RegExp, string][],
  /** Advice that needs other words, and not only another name. */
  phrases: [
    [/To end it: portolan tag rollback .*/, `To end it, press ${quoted('End')} under ${quoted('Overrides')}.`],
    [/choose one with --to/, `choose one with ${quoted('Move tag')}`],
    [/end its canary with --at/, `end its canary under ${quoted('Overrides')}`],
    [/`portolan tag add` creates one/, 'add it on the page of an image'],
    [/run `portolan job resume \S+` first/, `resume them under ${quoted(menu.jobs)} first`],
    [/Run `portolan prefetch`/, 'Prefetch it'],
    [/ \(portolan (upstream edit|scan) [^)]*\)/, ''],
    [/so --private-address does not allow it/, 'so allowing private addresses does not help'],
    [/add the CA with --certificates FILE/, 'add the CA to the certificates to trust'],
    [/give its authority with --certificates/, 'add its authority to the certificates to trust'],
    [/Check --bind-dn and --bind-password-file/, 'Check the search account and its password'],
    [/(?<=(can make an exception|must unblock it|trust its signer)): portolan .*/, ''],
    [/can bring it back: portolan recycle-bin restore \S+/, `can bring it back under ${quoted(menu.deleted)}`],
    [/Add it with portolan mesh edit .*/, `Add it to their projects under ${quoted(menu.sites)}`],
    [/portolan user login-at \S+ SITE/, `let the account sign in at this site, under ${quoted(menu.users)}`],
    [/: portolan scanner edit NAME --credential-file FILE/, ': edit the scanner, and enter it'],
    [/(choose|give it) another with --sent-by/, 'edit the webhook, and choose another'],
    [/ or run `portolan webhook enable`/, ''],
    [/set --bind-dn/, 'enter a search account'],
    [/`portolan gc --now`/, `a garbage collection with ${quoted('Free space at once')}`],
    [/run `portolan (?:job run )?(scrub|confirm-clock)`/, `run the job ${quoted('$1')} under ${quoted(menu.jobs)}`],
    [/ \(--site \S+\)|, with --site \S+| \(try --as\)| \(--set-projects\)| \(--user NAME\)/, ''],
    [/use --site with an authority/, 'choose an authority'],
    [/use --site$/, 'choose one'],
  ] as [RegExp, string][],
};
