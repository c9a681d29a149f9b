<!-- How a cache would answer a pull of a tag now. -->
<script lang="ts">
  import { api, body, repositoryPath } from '@/api/client';
  import { messageOf } from '@/frame/feedback.svelte';
  import { duration } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { Badge, Card, Load, Prose, Status } from '@/parts';
  import common from '@text/frame';
  import words from '@text/images';
  import { projectPath } from '../projects/project';

  let { repository, tag }: { repository: string; tag: string } = $props();

  const t = words.sites;
  const found = resource(
    () => {
      const params = {
        ...projectPath(repositoryPath(repository).project_name),
        query: { image: `${repository}:${tag}` },
      };
      return body(api.GET('/mesh/projects/{project_name_or_id}/why-pull', { params }));
    },
    { every: 10_000 },
  );
</script>

<Card title={t.next(tag)}>
  <Load from={found}>
    {#snippet children({ then, upstreams, platforms, asked_seconds_ago: age })}
      <dl class="facts">
        <dt>{t.then}</dt>
        <dd>{messageOf(then)}</dd>
        {#if platforms?.length}
          <dt>{t.withoutUplink}</dt>
          <dd>
            {#each platforms as { platform, offline } (platform)}
              <div>
                <Status tone={offline.digest ? 'good' : 'warning'} wraps>
                  <Prose text={offline.digest ? t.pullWorks(platform) : t.pullFails(platform, offline.reason ?? '')} />
                </Status>
              </div>
            {/each}
          </dd>
        {/if}
        <dt>{t.upstreams}</dt>
        <dd>
          {#each upstreams as { name, left_alone }, index (index)}
            <div class="row">
              {name}
              {#if left_alone}<Badge tone="warning">{t.paused}</Badge>{/if}
            </div>
          {/each}
        </dd>
        <dt>{t.checked}</dt>
        <dd>{age == null ? common.never : t.ago(duration(age))}</dd>
      </dl>
    {/snippet}
  </Load>
</Card>
