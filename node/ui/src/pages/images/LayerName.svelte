<!-- A layer, by the step that built it and by its digest. -->
<script lang="ts">
  import { shortDigest } from '@/frame/format';
  import type { BuiltLayer } from './configuration';
  import { text } from './json';

  let { layer }: { layer: BuiltLayer } = $props();
</script>

{#if layer.step}<div><code>{text(layer.step, 200)}</code></div>{/if}
<code class={{ muted: layer.step }} title={layer.digest}>{shortDigest(layer.digest)}</code>
