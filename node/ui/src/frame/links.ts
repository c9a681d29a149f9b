// Addresses of the pages that other pages point to.
import { link, type Query } from './router.svelte';
import { session } from './session.svelte';

/** For a link on a page of the fleet to something that a fleet viewer may be unable to open. */
export const ifAdmin = (href: string) => (session.isAdmin ? href : undefined);

export const projectLink = (project: string, query?: Query) => link(`/projects/${project}`, query);

/** `repository` is the full name, with its project. */
export const repositoryLink = (repository: string, query?: Query) => link(`/images/${repository}`, query);

/** `reference` is a digest or a tag. */
export const artifactLink = (repository: string, reference: string, query?: Query) =>
  link(`/images/${repository}@${reference}`, query);

export const siteLink = (site: string, query?: Query) => link(`/mesh/sites/${site}`, query);

/** The affected images, if `text` is the id of a vulnerability and the user may search all findings. */
export const findingsLink = (text: string) =>
  session.viewsFleet && /^(CVE-\d+|GHSA-\w+)-[\w-]+$/i.test(text) ? link('/security', { q: text }) : undefined;
