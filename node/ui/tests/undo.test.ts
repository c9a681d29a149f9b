// A restore in the console is the inverse of the delete, on a lone node and in a mesh.
import type { Page } from '@playwright/test';
import { expect, open, test } from './kit';
import { attach, pull, pushImage, type Descriptor } from './kit/images';
import { makeSigner } from './kit/security';
import { PASSWORD, type Site } from './kit/site';

const short = ({ digest }: Descriptor) => digest.slice(7, 19);
const row = (page: Page, text: string) => page.getByRole('main').getByRole('row').filter({ hasText: text });
const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });
const agree = (page: Page, name: string) => page.getByRole('dialog').getByRole('button', { name }).click();
const push = (site: Site, name: string, seed = name) => pushImage(site, `library/${name}`, { steps: [[seed, 100]] });

for (const isMesh of [false, true]) {
  test(`undo is exact ${isMesh ? 'in a mesh' : 'on a lone node'}`, async ({ page, nodes }) => {
    const office = await nodes.first();
    const sites = isMesh ? [office, await nodes.join(office, 'shop')] : [office];
    const artifacts = (name: string) => `/projects/library/repositories/${name}/artifacts`;
    async function hasTags(name: string, expected: string[]) {
      for (const site of sites) {
        const tags = async () => (await (await site.request(`/v2/library/${name}/tags/list`)).json()).tags;
        await expect.poll(tags, { message: `${name} at ${site.name}` }).toEqual(expected);
      }
    }
    async function restoreByName(name: string) {
      await button(page, 'Restore by name').click();
      await page.getByRole('dialog').getByLabel('Image').fill(name);
      await agree(page, 'Restore');
      await expect(page.getByRole('dialog')).toHaveCount(0);
    }

    await test.step('restored builds do not displace the newest', async () => {
      const builds = [];
      for (const tag of ['r1', 'r2', 'r3', 'r4', 'r5']) builds.push(await push(office, `builds:${tag}`));
      await office.run(...'retention create last --newest 2 --project library --repository builds'.split(' '));
      const retain = () => office.run(...'retention run --project library --yes'.split(' '));
      await hasTags('builds', ['r1', 'r2', 'r3', 'r4', 'r5']);
      await retain();
      await open(page, office, '/deleted');
      await button(page, `Restore library/builds@${short(builds[0])}`).dblclick();
      await expect(page.getByText('is back, with the tag r1.')).toBeVisible();
      await restoreByName(`docker pull ${office.host}/library/builds:r2`);
      await restoreByName(short(builds[2]));
      await hasTags('builds', ['r1', 'r2', 'r3', 'r4', 'r5']);
      await retain();
      await hasTags('builds', ['r4', 'r5']);
      await restoreByName(`library/builds@sha256:${short(builds[0])}`);
      await hasTags('builds', ['r1', 'r4', 'r5']);
    });

    await test.step('a signed image passes its gate again, and has its label', async () => {
      const [ci, signed] = await Promise.all([makeSigner(office), push(office, 'signed:1')]);
      await ci.sign('library/signed', signed.digest);
      await attach(office, 'library/signed', signed, 'application/spdx+json', {});
      await office.api('POST', '/mesh/trust-entries', { name: 'ci', material: ci.publicKey, scope: 'g' });
      await office.run(
        ...'gate create signed --project library --repository signed --signed ci --mode enforce --yes'.split(' '),
      );
      await office.run('label', 'create', 'checked');
      await office.run('artifact', 'label', 'add', 'library/signed:1', 'checked');
      await open(page, office, '/images/library/signed@1');
      await button(page, 'Delete this image').click();
      await expect(page.getByRole('dialog')).toContainText(
        'with the tag 1, 1 signature, 1 other attachment and the label checked',
      );
      await agree(page, 'Delete');
      await hasTags('signed', []);
      await button(page, 'Undo').click();
      await hasTags('signed', ['1']);
      for (const site of sites) await expect(() => pull(site, 'library/signed', '1')).toPass();
      const { labels } = await office.api('GET', `${artifacts('signed')}/1?with_label=true`);
      expect(labels).toMatchObject([{ name: 'checked' }]);
    });

    await test.step('a tag that was deleted earlier or taken since is left', async () => {
      const first = await push(office, 'app:a');
      for (const name of ['latest', 'prod', 'z']) await office.api('POST', `${artifacts('app')}/a/tags`, { name });
      await office.api('DELETE', `${artifacts('app')}/a/tags/prod`);
      await open(page, office, '/images/library/app@a');
      await button(page, 'Delete this image').click();
      await agree(page, 'Delete');
      await hasTags('app', []);
      await push(office, 'app:latest');
      await button(page, 'Undo').click();
      await expect(page.getByText('another image has had the name since: the tag latest.')).toBeVisible();
      await hasTags('app', ['a', 'latest', 'z']);

      await open(page, office, '/deleted');
      await expect(row(page, 'library/app:prod')).toContainText(short(first));
      await button(page, 'Restore library/app:prod').click();
      await hasTags('app', ['a', 'latest', 'prod', 'z']);
    });

    await test.step('a deleted image in a history is for an administrator to restore', async () => {
      const user = { username: 'mia', email: 'mia@example.org', realname: 'Mia', password: PASSWORD };
      await office.api('POST', '/users', user);
      await office.api('POST', '/projects/library/members', { role_id: 4, member_user: { username: 'mia' } });
      const old = await push(office, 'door:live', 'old');
      await push(office, 'door:live', 'new');
      await office.api('DELETE', `${artifacts('door')}/${old.digest}`);
      await open(page, office, '/images/library/door@live?tab=history', 'mia');
      await expect(row(page, 'Image deleted')).toContainText('An administrator can restore it');
      await expect(row(page, 'Image deleted').getByRole('button')).toHaveCount(0);
      await open(page, office, '/images/library/door@live?tab=history');
      await button(page, `Restore ${short(old)}`).click();
      await agree(page, 'Restore');
      await expect(row(page, 'Current')).toContainText(short(old));
    });

    await test.step('a repository comes back whole', async () => {
      await office.api('DELETE', '/projects/library/repositories/app');
      await office.api('DELETE', `${artifacts('signed')}/1`);
      await office.api('DELETE', `${artifacts('door')}/live/tags/live`);
      await open(page, office, '/deleted');
      await expect(row(page, 'library/signed@')).toContainText('With 1 signature');
      await button(page, 'Restore library/app').click();
      await hasTags('app', ['a', 'latest', 'prod', 'z']);
    });
  });
}
