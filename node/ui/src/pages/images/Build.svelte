<!-- The steps that built an image. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { bytes } from '@/frame/format';
  import { Card, Empty, LocalTable, Time } from '@/parts';
  import common from '@text/frame';
  import t from '@text/images';
  import { settingsOf, stepsOf } from './configuration';

  let { contents }: { contents: Api['ImageContents'] } = $props();
</script>

<Card title={t.build.title} lead={t.build.lead}>
  <LocalTable
    label={t.build.title}
    columns={[t.build.step, t.when, { label: t.size, end: true }]}
    rows={stepsOf(contents)}
  >
    {#snippet row({ command, created, layer })}
      <td><code>{command || common.none}</code></td>
      <td><Time at={created} /></td>
      <td class="end">{layer ? bytes(layer.size) : common.none}</td>
    {/snippet}
    {#snippet empty()}<Empty text={settingsOf(contents) ? t.build.none : t.artifact.noConfiguration} />{/snippet}
  </LocalTable>
</Card>
