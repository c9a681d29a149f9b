// The words around problems. The problems themselves are worded by the node.
import { counted } from './frame';

export default {
  title: 'Problems',
  none: 'No problems.',
  allAcknowledged: 'All problems are acknowledged.',
  openCount: (number: number) => `${number} open`,
  severities: { error: 'Error', warning: 'Warning', notice: 'To do' },
  since: 'began',
  cause: 'Cause:',
  advice: 'Advice:',
  open: (subject: string) => `Open ${subject}`,
  places: {
    conflicts: 'the conflicts',
    joining: 'the waiting machines',
    deleted: 'the recycle bin',
    jobs: 'the jobs',
    replication: 'the lagging sites',
    upstreams: 'the upstreams',
    storage: 'the storage',
    scanners: 'the scanners',
    identity: 'the identity sources',
    sites: 'the list',
  },
  leftOut: (number: number) => `${counted(number, 'more problem')} not listed.`,

  acknowledge: 'Acknowledge',
  acknowledgeAll: (number: number) => `Acknowledge all ${number}`,
  acknowledgeText: 'An acknowledged problem opens again at this time, or when it gets more severe.',
  acknowledged: 'Acknowledged',
  unacknowledge: 'Unacknowledge',
  close: 'Mark as closed',
  closeText: 'The problems of a closed site count as acknowledged. It still receives images whenever it is online.',
  reopen: 'Reopen',
  reopened: (sites: string) => `Reopened ${sites}.`,
  until: 'Until',
  hours: { 4: '4 hours', 24: '1 day', 168: '1 week', 720: '30 days' },
  note: 'Note',
  noteHint: 'Optional. Every site of the mesh receives it.',
  saved: (isClosed: boolean, until: string) => `${isClosed ? 'Marked as closed' : 'Acknowledged'} until ${until}.`,
  by: (isClosed: boolean, user: string, until: string) =>
    `${isClosed ? 'Closed' : 'Acknowledged'} by ${user} until ${until}.`,
};
