// Names as people paste them, errors at their fields, and text as it was typed. `OUT=folder` keeps pictures at three widths.
import type { Locator, Page } from '@playwright/test';
import { expect, open, test } from './kit';
import { violations } from './kit/axe';
import { pushImage } from './kit/images';

const press = (within: Page | Locator, name: string) => within.getByRole('button', { name, exact: true }).click();

async function picture(page: Page, name: string) {
  for (const width of process.env.OUT ? [390, 820, 1360] : []) {
    await page.setViewportSize({ width, height: 860 });
    await page.getByRole('alert').evaluateAll((all) => all[0]?.scrollIntoView({ block: 'center' }));
    await page.screenshot({ path: `${process.env.OUT}/${name}-${width}.png` });
  }
}

async function expectError(field: Locator, text: RegExp) {
  await expect(field).toHaveAttribute('aria-invalid', 'true');
  await expect(field).toHaveAccessibleDescription(text);
  await expect(field).toBeFocused();
}

test('an error marks its field, and names it by its label', async ({ page, nodes }) => {
  const [site, dialog] = [await nodes.first(), page.getByRole('dialog')];
  await open(page, site, '/upstreams');
  await page.getByRole('button', { name: 'Add an upstream' }).first().click();
  await dialog.getByLabel('Name', { exact: true }).fill('example');
  await dialog.getByLabel('Address', { exact: true }).fill(site.host);
  await dialog.locator('summary').click();
  await dialog.getByLabel('Maximum download a second').fill('1.5');
  await dialog.locator('textarea').fill('no certificate');
  await dialog.locator('summary').click();
  await press(dialog, 'Save');
  await expectError(dialog.locator('textarea'), /^“[^_]+” must be one or more PEM certificates/);
  expect(await violations(page)).toEqual([]);
  await picture(page, 'upstream');
  await dialog.locator('textarea').fill('');
  await press(dialog, 'Save');
  await expect(dialog).toHaveCount(0);
  const [upstream] = await site.api('GET', '/registries');
  expect(upstream).toMatchObject({ url: `https://${site.host}`, bytes_per_second: 1.5 * 2 ** 20 });
  const refusal = site.run('upstream', 'edit', 'example', '--realm', 'a/b');
  await expect(refusal).rejects.toThrow(/--realm must be at most/);

  await open(page, site, '/settings');
  const [days, limit] = [page.getByLabel('Days without a directory'), page.getByLabel('Limit of a new project')];
  await days.fill('400');
  await press(page, 'Save');
  await expectError(days, /^It must be from 1 second to 365 days/);
  await picture(page, 'settings');
  await limit.fill('0');
  expect(await limit.evaluate((input: HTMLInputElement) => input.validationMessage)).toMatch(
    /above 0 and up to 1\sPiB/,
  );

  await open(page, site, '/mesh');
  await page.getByRole('button', { name: 'Invite a site' }).first().click();
  await dialog.getByLabel('Name of the site').fill('shop');
  await dialog.getByLabel('Host for HTTPS').fill('shop_1.example.org');
  await press(dialog, 'Create invitation');
  await expectError(dialog.getByLabel('Host for HTTPS'), /^“Host for HTTPS” must be a DNS name/);
  await picture(page, 'invite');
  await dialog.getByLabel('Host for HTTPS').fill('https://shop.example.org/');
  await press(dialog, 'Create invitation');
  await expect(dialog.getByText(/^portolan join /)).toBeVisible();
});

test('fields take a pasted name, and a description comes back as it was typed', async ({ page, nodes }) => {
  const [site, main, dialog] = [await nodes.first(), page.getByRole('main'), page.getByRole('dialog')];
  const image = await pushImage(site, 'library/till:1.4');
  await pushImage(site, 'library/till:11.4');
  await site.run('tag', 'add', 'library/till:1.4', 'latest');
  const short = image.digest.slice(7, 19);

  await open(page, site, '/why');
  await main.getByLabel('Image').fill('other.example.org/library/till:1.4');
  await press(main, 'Check');
  await expectError(main.getByLabel('Image'), /^other.example.org is neither a name of this registry/);
  await picture(page, 'why');
  await main.getByLabel('Image').fill(`docker pull ${site.host}/library/till@${short}`);
  await press(main, 'Check');
  await expect(main).toContainText(`admin may pull library/till@sha256:${short}.`);

  await open(page, site, '/projects/library?tab=members');
  await press(main, 'Grant rights');
  await dialog.getByLabel('User name').fill('admin');
  await dialog.getByLabel('Repositories').fill(`${site.host}/library/till`);
  await press(dialog, 'Grant rights');
  await expect(main.getByText('library/till', { exact: true })).toBeVisible();
  const grant = { entity_type: 'u', entity_name: 'admin', repository: 'library/app', role_id: 2 };
  await expect(site.api('POST', '/mesh/projects/library/grants', grant)).rejects.toThrow(/without the project/);

  await open(page, site, '/images/library/till?tab=compare');
  await main.getByLabel('From tag').fill(short);
  await main.getByLabel('To tag').fill('library/other:1');
  await press(main, 'Compare');
  await expectError(main.getByLabel('To tag'), /a tag or a digest of library\/till/);
  await picture(page, 'compare');
  await main.getByLabel('To tag').fill(`${site.host}/library/till:11.4`);
  await press(main, 'Compare');
  await expect(page).toHaveURL(new RegExp(`a=${short}&b=11.4`));
  await expect(main.getByRole('table').first()).toBeVisible();

  const description = `R&D's "till" <b>`;
  await press(main, 'Edit description');
  await dialog.getByLabel('Description').fill(description);
  await press(dialog, 'Save');
  await expect(main.getByText(description)).toBeVisible();
  expect(await site.run('repository', 'show', 'library/till')).toContain(description);

  await open(page, site, '/search?q=till:1.4');
  await expect(main.getByRole('link', { name: /till:/ })).toHaveText(['library/till:1.4', 'library/till:11.4']);
  await picture(page, 'search');
  await open(page, site, '/search?q=till:latest');
  await main.getByRole('link', { name: 'library/till:latest' }).click();
  await main
    .getByRole('button', { name: /^Delete/ })
    .first()
    .click();
  await expect(dialog.getByRole('heading')).toContainText('library/till:latest');

  await open(page, site, '/security?tab=denied');
  await main
    .getByRole('button', { name: /^Block/ })
    .first()
    .click();
  await dialog.getByLabel('Digest').fill(short);
  await dialog.getByLabel('Reason').fill('leaks');
  await dialog.getByRole('button', { name: /^Block/ }).click();
  await expect(dialog).toHaveCount(0);
  expect(await site.api('GET', '/mesh/denials')).toMatchObject([{ digest: image.digest }]);
  await open(page, site, '/images/library/till@1.4');
  await expect(main).toContainText('must unblock it');
  await expect(main).not.toContainText('portolan artifact unblock');
  await picture(page, 'blocked');
});
