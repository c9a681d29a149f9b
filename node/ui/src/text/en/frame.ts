// The words of the frame and of the shared parts. Each area of pages has its own file beside this one.
const locale = 'en-GB';
const plurals = new Intl.PluralRules(locale);

/** "1 site", "2,000 sites". */
export function counted(number: number, one: string, many = `${one}s`): string {
  return `${number.toLocaleString(locale)} ${plurals.select(number) === 'one' ? one : many}`;
}

export default {
  locale,
  product: 'Portolan',
  groups: { access: 'Access', maintenance: 'Maintenance', administration: 'Administration' },
  skip: 'Skip to content',
  menu: 'Menu',
  breadcrumbs: 'You are here',
  tabs: 'Views',
  thisSite: 'this site',
  site: 'Site',

  signIn: 'Sign in',
  signInTo: 'Sign in to Portolan',
  signInWith: (provider: string) => `Sign in with ${provider}`,
  orPassword: 'or with a password',
  signOut: 'Sign out',
  userName: 'User name',
  password: 'Password',
  sessionEnded: 'Your session has ended. Sign in to go on where you were.',
  browsePublic: 'Browse public projects',
  firstPassword:
    'The node printed the password of admin at its first start. To set a new one, run this on its machine:',
  lostPassword: 'Trouble signing in?',
  whereToSignIn:
    'People sign in at the sites that store their projects, and administrators only at authorities. To allow another site, run this at an authority:',
  unencrypted: 'This connection is not encrypted. Others on the network can read your password.',
  visitor: 'Visitor',
  account: 'Your account',

  theme: 'Theme',
  themes: { system: 'System theme', light: 'Light', dark: 'Dark', contrast: 'High contrast' },

  search: 'Search',
  palette: 'Search or go to',
  paletteKeys: 'Ctrl K',
  paletteHint: 'Pages, projects, repositories, sites…',
  paletteKinds: {
    page: 'Page',
    project: 'Project',
    repository: 'Repository',
    site: 'Site',
    theme: 'Theme',
    action: 'Action',
    search: 'Search',
  },
  searchFor: (text: string) => `Search for “${text}”`,
  results: 'Results',

  live: { connecting: 'Connecting', streaming: 'Live', polling: 'Live (polling)', unreachable: 'No connection' },
  unreachable: (time: string) => `This node does not answer. What you see is as of ${time}. Trying again…`,
  moved: (url: string) =>
    `This node has a new address: ${url}. Sign in again there. Your browser may warn of a certificate that it does not know yet.`,
  openMoved: 'Open the new address',
  cutOff: (since: string) =>
    `This site is offline: it reaches no other site. What it shows of other sites is as of ${since}. Pulls of stored images and pushes go on here; changes that need an authority fail until it is back.`,
  readOnly: 'The registry is read-only. Pulls work, but pushes and changes are denied.',
  asOf: (time: string, why: string) => `As of ${time}. ${why}`,
  otherHost: (host: string) =>
    `${host} is neither a name of this registry nor a project that you can see. Leave out the host.`,
  otherRepository: (repository: string) => `Give a tag or a digest of ${repository}.`,
  notOneDigest: 'This does not name one image. Give its whole digest, or PROJECT/REPOSITORY:TAG.',
  noAnswer: 'The node did not answer.',
  noAnswerToChange: 'The node did not answer. Check whether the change was made before you repeat it.',
  status: (status: number) => `The node answered with status ${status}.`,

  notFound: 'Page not found',
  notFoundText: 'There is nothing at this address.',
  goHome: 'Go to the home page',
  notAllowed: 'For administrators',
  notAllowedText: 'Your account may not see this page. Ask an administrator of the registry.',
  pageFailed: 'This page could not be shown',
  reloadPage: 'Reload',
  mayNeedSignIn: 'If this is private, sign in to see it.',

  loading: 'Loading',
  retry: 'Try again',
  cancel: 'Cancel',
  close: 'Close',
  done: 'Done',
  save: 'Save',
  create: 'Create',
  edit: 'Edit',
  delete: 'Delete',
  undo: 'Undo',
  undone: 'Undone.',
  dismiss: 'Dismiss',
  actions: 'Actions',
  unknown: 'Unknown',
  andMore: (names: string, more: number) => `${names} and ${more.toLocaleString(locale)} more`,
  copy: 'Copy',
  copied: 'Copied',
  yes: 'Yes',
  no: 'No',
  never: 'Never',
  none: '–',
  justNow: 'just now',
  previewChanged: 'The outcome has changed since the preview, so nothing was done. Check the new preview.',
  typeToConfirm: (name: string) => `Type ${name} to confirm`,
  noMatch: 'Nothing matches.',
  range: (first: string, last: string, total: string) => `${first}–${last} of ${total}`,
  pages: 'Pages',
  previous: 'Previous page',
  next: 'Next page',
  showTable: 'Show as a table',
  time: 'Time',
};
