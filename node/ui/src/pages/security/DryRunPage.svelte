<!-- What a site would refuse if a gate were enforced: in one project, or in all. -->
<script lang="ts">
  import { projectLink } from '@/frame/links';
  import { address, link } from '@/frame/router.svelte';
  import { Card, Page, SitePicker } from '@/parts';
  import menu from '@text/menu';
  import words from '@text/security';
  import { dryRun } from './dryRun.svelte';
  import DryRunResult from './DryRunResult.svelte';

  let { project }: { project?: string } = $props();

  const t = words.dryRun;
  const gate = $derived(address.value('gate') || undefined);
  const run = dryRun(() => ({ project, gate }));
</script>

<Page
  title={gate ? t.named(gate) : t.title}
  lead={t.lead}
  trail={project
    ? [
        { label: words.projects, href: link('/projects') },
        { label: project, href: projectLink(project, { tab: 'gates' }) },
      ]
    : [{ label: menu.security, href: link('/security', { tab: 'gates' }) }]}
>
  {#snippet actions()}<SitePicker />{/snippet}
  <Card><DryRunResult {run} /></Card>
</Page>
