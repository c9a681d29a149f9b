// The images that run at a site.
import { counted } from './frame';

export default {
  title: 'Images in use',
  figure: (pullable: number, total: number) =>
    `${pullable} of ${counted(total, 'image')} in use can be pulled without the uplink.`,
  brief: (pullable: number, total: number) => `${pullable} of ${total} pullable`,
  staleBrief: 'stale',
  stale: 'This figure is stale: other images may be in use by now.',
  none: 'No cluster or host reports its images to this site.',
  report: 'On a Docker host',
  offline: 'The site is offline, so its images are unknown.',
  set: (name: string) => `Set ${name}`,
  reported: 'Last report',
  reporter: 'Reporter',
  platforms: 'Platforms',
  allPlatforms: 'All',
  rollbacks: 'Kept for rollbacks',
  versions: (number: number) => counted(number, 'version'),
  image: 'Image',
  state: 'In an outage',
  states: { pullable: 'Can be pulled', fetching: 'Being fetched', unavailable: 'Can’t be pulled' },
  repository: 'Repository',
  search: 'Search images',
  empty: 'The set has no images.',
  remove: 'Delete set',
  removeTitle: (name: string) => `Delete the set ${name}`,
  removeText: 'Its images lose their protection at once. A reporter that still runs creates the set again.',

  at: (sites: string) => `In use at ${sites}`,
  unknownAt: (sites: string) => `The images in use are unknown at ${sites}: no answer, or stale reports.`,
  withoutReports: (sites: string) => `Nothing reports the images in use at ${sites}.`,
  failed: 'The sites could not be asked for their images in use.',
};
