// The words of the pages about robots.
import { counted } from './frame';

export default {
  lead: 'Accounts for pipelines, clusters and other machines. Each has a secret, and only the rights that you give it.',
  create: 'New robot',
  search: 'Search robots',
  none: 'No robots yet. A robot lets a pipeline push, or a cluster pull, without a person’s password.',
  filter: 'Show the robots of',
  all: 'All robots',
  ofSystem: 'System robots',
  onlySome: (projects: number) =>
    `This list has the robots of the system and of the first ${projects} projects. Choose a project to see its robots.`,
  rights: 'Rights',
  noRights: 'None',
  expires: 'Expires',
  expired: 'Expired',
  expiresSoon: 'Expires soon',

  nameHint: 'Lower-case letters, digits and . _ -',
  belongsTo: 'Belongs to',
  choose: 'Choose a project',
  several: 'Several projects (a system robot)',
  everywhere: 'All projects',
  system: 'The system',
  presets: {
    pull: 'Pull',
    push: 'Pull and push',
    delete: 'Pull, push and delete',
  },
  otherRights: 'As ticked below',
  inPlace: (place: string, rights: string) => `${place}: ${rights}`,
  andMore: (preset: string, more: number) => `${preset}, and ${more} more`,
  allPermissions: (held: number) => `All permissions (${held} ticked)`,
  systemPermissions: (held: number) => `Permissions over the system (${held} ticked)`,
  addProject: 'Add a project',
  morePlaces: (number: number) => `and ${counted(number, 'more project')}`,
  needsRights: 'Give the robot at least one permission.',
  inDays: (days: number) => `In ${counted(days, 'day')}`,
  asBefore: (date: string) => `${date} (unchanged)`,
  disabledHint: 'A disabled robot can’t sign in. It keeps its secret and rights.',

  newSecret: 'New secret',
  newSecretFor: (name: string) => `New secret for ${name}`,
  newSecretText: 'The old secret stops working at once. Everything that uses it needs the new one.',
  replace: 'Replace secret',
  deleteText: 'Everything that signs in as this robot stops working at once. This can’t be undone.',

  secretOf: (name: string) => `The secret of ${name}`,
  once: 'Copy the secret now. It is not shown again.',
  secret: 'Secret',
  docker: 'Sign in with Docker',
  kubernetes: 'Make a pull secret in Kubernetes',
};
