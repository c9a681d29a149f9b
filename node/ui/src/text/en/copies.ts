const images = (count: number) => `${count} ${count === 1 ? 'image' : 'images'}`;

export default {
  lead: 'The site can’t connect again. What it pushed stays valid.',
  checking: 'Looking for images that only the site has…',
  none: 'The site has no last copy of any image.',
  toHandOver: (count: number) => `The site has the last copy of ${images(count)}. Other sites get a copy first.`,
  notHandedOver: (count: number) => `${images(count)} could not be handed over. Only the site has a copy.`,
  unreachable: (count: number) =>
    'The site is offline, and may have pushes that no other site has received.' +
    (count ? ` No online site has a copy of ${images(count)}.` : ''),
  offline: (sites: string[]) => `Offline, so their copies do not count: ${sites.join(', ')}.`,
  andMore: (count: number) => `and ${count} more`,
  force: 'Remove it anyway, and lose what only it has',
  handOverAndRemove: 'Hand over and remove',
  progress: (done: number, total: number) => `${done} of ${images(total)} handed over`,
  stopped: 'The hand-over was stopped.',
};
