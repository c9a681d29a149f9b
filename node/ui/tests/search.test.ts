// The search, artifacts that are no images, the banner and paused jobs.
import { expect, open, test } from './kit';
import { pushBlob, pushManifest } from './kit/images';

test('a model is found by an annotation, shows its readme and files, and the search is saved', async ({
  page,
  sample: { office },
}) => {
  const layer = async (path: string, text: string) => ({
    ...(await pushBlob(office, 'plant/sorter', 'application/vnd.cncf.model.doc.v1.raw', Buffer.from(text))),
    annotations: { 'org.cncf.model.filepath': path },
  });
  await pushManifest(office, 'plant/sorter:3', {
    artifactType: 'application/vnd.cncf.model.manifest.v1+json',
    config: await pushBlob(office, 'plant/sorter', 'application/vnd.cncf.model.config.v1+json', {}),
    layers: [await layer('README.md', '<b>Sorts</b> pears'), await layer('weights/a.bin', '12345')],
    annotations: { 'org.example.trained-on': 'Williams pears' },
  });
  await open(page, office, '/search');
  const main = page.getByRole('main');
  await main.getByLabel('Terms').fill('type:model williams');
  await main.getByRole('button', { name: 'Search', exact: true }).click();
  await expect(page.getByRole('row', { name: /plant\/sorter:3/ })).toContainText(/Model.*trained-on=Williams pears/s);

  await page.getByRole('button', { name: 'Save this search' }).click();
  await page.getByRole('dialog').getByLabel('Name').fill('Pear models');
  await page.getByRole('dialog').getByRole('button', { name: 'Save' }).click();
  await expect(page.getByRole('link', { name: 'Pear models' })).toBeVisible();
  await open(page, office, '/search');
  await page.getByRole('link', { name: 'Pear models' }).click();
  await page.getByRole('button', { name: 'Delete the saved search Pear models' }).click();
  await expect(page.getByRole('link', { name: 'Pear models' })).toHaveCount(0);

  await page.getByRole('link', { name: 'plant/sorter:3' }).click();
  await page.getByRole('link', { name: 'Files' }).click();
  await expect(page.getByRole('group', { name: 'Readme' })).toHaveText('<b>Sorts</b> pears');
  await expect(page.getByRole('row', { name: /weights\/a\.bin/ })).toContainText('5');

  await open(page, office, '/search?q=williams', null);
  await expect(page.getByText('Nothing was found.')).toBeVisible();
});

test('the banner is shown within its dates, and jobs are paused', async ({ page, nodes }) => {
  const site = await nodes.first();
  const set = (fields: object) =>
    site.api('PUT', '/configurations', { banner_message: JSON.stringify({ message: 'We move', ...fields }) });
  await set({ type: 'warning', closable: true, fromDate: '01/01/2020', toDate: '' });
  await open(page, site, '/projects', null);
  await page.getByRole('status').getByRole('button', { name: 'Dismiss' }).click();
  await expect(page.getByText('We move')).toHaveCount(0);

  await open(page, site, '/settings');
  await page.getByLabel('Banner').fill('We stay');
  await page.getByRole('button', { name: 'Save' }).click();
  await expect(page.getByRole('status').getByText('We stay')).toBeVisible();
  expect(JSON.parse((await site.api('GET', '/systeminfo')).banner_message).type).toBe('warning');
  await set({ message: 'We stay', toDate: '01/02/2020' });
  await expect(page.getByRole('status').getByText('We stay')).toHaveCount(0);

  await open(page, site, '/jobs?tab=schedules');
  await page.getByRole('button', { name: 'Pause scrub' }).click();
  await expect(page.getByRole('row', { name: /^scrub/ })).toContainText('Paused');
  expect((await site.api('GET', '/schedules/SCRUB/paused')).paused).toBe(true);
  await page.getByRole('button', { name: 'Resume scrub' }).click();
  await expect(page.getByRole('row', { name: /^scrub/ })).not.toContainText('Paused');
  await site.run('job', 'pause', 'scheduler');
  await page.getByRole('button', { name: 'Resume schedules' }).click();
  await expect.poll(async () => (await site.api('GET', '/schedules/all/paused')).paused).toBe(false);
});
