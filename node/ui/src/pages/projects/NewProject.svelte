<!-- Creates a project for pushed images, or a cache of an upstream. -->
<script lang="ts">
  import { allPages, api, body } from '@/api/client';
  import { notify } from '@/frame/feedback.svelte';
  import { projectLink } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { go } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Check, Field, FormDialog, Select } from '@/parts';
  import t from '@text/projects';
  import QuotaField from '../access/QuotaField.svelte';

  let { onclose }: { onclose: () => void } = $props();

  let name = $state('');
  let upstream = $state('');
  let isPublic = $state(false);
  let quota = $state<number>();

  const upstreams = resource(async () =>
    session.isAdmin ? allPages((query) => api.GET('/registries', { params: { query } })) : [],
  );
  const settings = resource(async () => (session.isAdmin ? body(api.GET('/configurations')) : null));
  const defaultQuota = $derived(Number(settings.data?.storage_per_project?.value ?? -1));
  const caches = $derived(
    [...new Set(upstreams.data?.map(({ name }) => name))].map((value) => ({ value, label: t.cacheOf([value]) })),
  );

  async function create() {
    const project_name = name.trim();
    await api.POST('/projects', {
      body: {
        project_name,
        public: isPublic,
        registries: upstream ? [upstream] : undefined,
        storage_limit: quota,
      },
    });
    notify(t.wasCreated(project_name));
    go(projectLink(project_name));
  }
</script>

<FormDialog title={t.create} submit={t.createSubmit} action={create} {onclose}>
  <Field label={t.name} hint={t.nameHint} required field="name" bind:value={name} />
  {#if caches.length}
    <Select
      label={t.content}
      hint={t.contentHint}
      options={[{ value: '', label: t.pushedImages }, ...caches]}
      bind:value={upstream}
    />
  {/if}
  <Check label={t.isPublic} hint={upstream ? t.publicCacheHint : t.isPublicHint} bind:checked={isPublic} />
  {#if settings.data}
    <QuotaField label={t.quota} bind:limit={() => quota ?? defaultQuota, (limit) => (quota = limit)} />
  {/if}
</FormDialog>
