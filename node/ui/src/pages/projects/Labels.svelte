<!-- The labels for all projects. -->
<script lang="ts">
  import { session } from '@/frame/session.svelte';
  import { Page } from '@/parts';
  import t from '@text/projects';
  import LabelList from './LabelList.svelte';
</script>

<Page title={t.labels.title} lead={t.labels.lead}><LabelList may={() => session.isAdmin} /></Page>
