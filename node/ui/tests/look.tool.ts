// Saves pictures of pages at three widths, to judge a change by eye.
//
//   FRESH=1 PAGES='/ /mesh?tab=links' OUT=folder npm run look
//
// Optional: WIDTHS='1360 390', SCHEME=dark, AS=ana (or AS=visitor), SITE=shop, PRESS='Invite a site'.
// Buttons for one page alone follow its address: /replication/policies/1#Edit#Transfer.
import { expect, open, settled, test } from './kit';
import { addIdentity, addLongNames, addReplication, addSecurity } from './kit/sample';

const { PAGES = '/', OUT = 'test-results', WIDTHS = '1360 820 390', AS = 'admin', SITE, SCHEME, PRESS } = process.env;

test('look', async ({ page, sample }) => {
  await addReplication(sample);
  await addSecurity(sample);
  await addIdentity(sample);
  await addLongNames(sample);
  await page.emulateMedia({ colorScheme: SCHEME === 'dark' ? 'dark' : 'light' });
  for (const path of PAGES.split(' ')) {
    await open(page, SITE === 'shop' ? sample.shop : sample.office, path, AS === 'visitor' ? null : AS);
    const names = decodeURIComponent(/#.*/.exec(path)?.[0] ?? PRESS ?? '');
    for (const name of names.split('#').filter(Boolean)) await page.getByRole('button', { name }).first().click();
    for (const width of WIDTHS.split(' ').map(Number)) {
      await page.setViewportSize({ width, height: 860 });
      await settled(page);
      await page.screenshot({
        path: `${OUT}/${path.slice(1).replace(/\W+/g, '-') || 'home'}-${width}.png`,
        fullPage: true,
      });
      expect.soft(await page.evaluate(() => document.documentElement.scrollWidth), path).toBeLessThanOrEqual(width);
    }
  }
});
