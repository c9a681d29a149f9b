<!-- The first page of visitors and of accounts that administer nothing. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { count } from '@/frame/format';
  import { repositoryLink } from '@/frame/links';
  import { resource } from '@/frame/resource.svelte';
  import { link } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Card, Empty, Load, Page, Table, Time } from '@/parts';
  import t from '@text/home';
  import PushLines from './PushLines.svelte';

  const query = { sort: '-update_time', page_size: 10 };
  const recent = resource(() => body(api.GET('/repositories', { params: { query } })), {
    topics: ['images', 'access'],
  });
  const columns = [t.repository, { label: t.images, end: true }, t.changed];
</script>

<Page title={t.welcome} lead={session.user ? t.accountLead : t.visitorLead}>
  <Card title={t.repositories}>
    {#snippet actions()}<a class="button" href={link('/projects')}>{t.allProjects}</a>{/snippet}
    <Load from={recent}>
      {#snippet children(rows)}
        {#if rows.length}
          <Table label={t.repositories} {columns} {rows} key={({ name }) => name}>
            {#snippet row({ name, artifact_count, update_time })}
              <td><a href={repositoryLink(name)}>{name}</a></td>
              <td class="end">{count(artifact_count)}</td>
              <td><Time at={update_time} /></td>
            {/snippet}
          </Table>
        {:else}
          <Empty text={t.nothingVisible} />
        {/if}
      {/snippet}
    </Load>
  </Card>
  <PushLines title={t.push} />
</Page>
