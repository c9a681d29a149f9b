// The words about an image's way to the sites.
import frame, { counted } from './frame';

export default {
  title: 'Rollout',
  releases: 'Releases',
  more: 'All releases',
  lead: 'Canaries, holds and the newest images that policies send to sites. Choose a count for its sites and reasons.',
  searchRepositories: 'Search repositories',
  release: 'Release',
  allSites: 'All sites',
  allRegions: 'All regions',
  override: (version: string, sites: string) => `${version} at ${sites},`,
  part: (stored: number, total: number) => `${stored}/${total}`,
  cell: (region: string, stored: number, total: number, state: string) =>
    `${region}: ${stored}/${total}${stored < total ? `, ${state.toLowerCase()}` : ''}`,
  finished: (number: number) => `${number} finished`,
  allFinished: 'The newest releases have reached all their sites.',
  leftOut: (rows: number, regions: number) =>
    `Not shown: ${[rows > 0 && counted(rows, 'more release'), regions > 0 && counted(regions, 'more region')].filter(Boolean).join(' and ')}.`,
  none: 'No replication policy sends an image to a site yet.',
  policies: 'Open the policies',
  of: (image: string) => `Rollout of ${image}`,
  share: (stored: number, total: number) => `${stored.toLocaleString(frame.locale)} of ${counted(total, 'site')}`,
  states: {
    stored: 'Stored',
    copying: 'Copying',
    waiting: 'Waiting',
    failing: 'Failing',
    offline: 'Offline',
    unknown: 'Unknown',
  },
  inState: (number: number, state: string) => `${number} ${state.toLowerCase()}`,
  withdrawn: (number: number) => `${number} on a withdrawn version`,
  byPolicies: (names: string[]) => `By the ${names.length > 1 ? 'policies' : 'policy'} ${names.join(', ')}.`,
  byOverride: 'By an override of the tag.',
  untargeted: 'No policy sends this image to sites. Each fetches it at its first pull.',
  complete: 'All these sites store the image.',
  withStored: 'Also list the sites that store it',
  search: 'Search sites',
  columns: { site: 'Site', state: 'State', reason: 'Reason', contact: 'Last contact', missing: 'Missing' },
  continues: 'Continues',
  lastReport: 'Last report',
};
