<!-- Asks the node whether an account may do something. The question stands in the address. -->
<script lang="ts">
  import { api, body, containing } from '@/api/client';
  import { joinImage, parseImage, readImage } from '@/frame/imageName';
  import { resource } from '@/frame/resource.svelte';
  import { address, go, link } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Card, Field, Form, Page, Select } from '@/parts';
  import access from '@text/access';
  import menu from '@text/menu';
  import { robotsOf } from './lists';
  import NameField from './NameField.svelte';
  import WhyAnswer from './WhyAnswer.svelte';

  const t = access.why;
  // `session.user` is a new object after each refresh. If `asked` read it, a refresh would undo what is being typed.
  const ownName = $derived(session.user?.name ?? '');
  const asked = $derived({
    account: address.value('account') || ownName,
    action: address.value('action') || 'pull',
    image: address.value('image'),
  });
  let account = $derived(asked.account);
  let action = $derived(asked.action);
  let image = $derived(asked.image);

  // The address may name any permission, such as `tag:create`.
  const actions = $derived(
    Object.entries(Object.hasOwn(t.actions, asked.action) ? t.actions : { ...t.actions, [asked.action]: asked.action }),
  );
  const repositories = resource(async () => {
    const query = { page_size: 10, q: containing('name', parseImage(image).name) };
    return (await body(api.GET('/repositories', { params: { query } }))).map(({ name }) => name);
  });
  const project = $derived(/^([^/]+)\//.exec(parseImage(image).name)?.[1]);
  // Only suggestions, so a refusal is not shown.
  const robots = resource(async () => {
    if (!project) return [];
    const found = await body(
      api.GET('/projects/{project_name_or_id}', { params: { path: { project_name_or_id: project } } }),
    );
    return (await robotsOf(found.project_id)).map(({ name }) => name);
  });

  async function check() {
    go(link('/why', { account: account.trim(), action, image: joinImage(await readImage(image, 'image')) }));
  }
</script>

<Page title={menu.why} lead={t.lead}>
  <Card>
    <Form submit={t.submit} action={check}>
      <div class="fields">
        <Field
          label={t.image}
          hint={t.imageHint}
          field="image"
          bind:value={image}
          suggestions={repositories.data ?? []}
          required
        />
        <NameField
          label={t.account}
          hint={t.accountHint}
          bind:value={account}
          also={[...(robots.data ?? []), 'anonymous']}
          required
        />
        <Select label={t.action} bind:value={action} options={actions.map(([value, label]) => ({ value, label }))} />
      </div>
    </Form>
  </Card>
  <div class="stack" aria-live="polite">
    {#if asked.image}{#key asked}<WhyAnswer {...asked} />{/key}{/if}
  </div>
</Page>

<style>
  .fields {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(13rem, 1fr));
    align-items: start;
    gap: 1rem;
  }
</style>
