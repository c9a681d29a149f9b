<!-- A text of the node, with its `quoted` words set as code. -->
<script lang="ts">
  import { withPlaces } from '@/frame/fields';

  let { text }: { text: string } = $props();
</script>

{#each withPlaces(text).split(/`([^`]+)`/) as part, index (index)}{#if index % 2}<code>
      {part}
    </code>{:else}{part}{/if}{/each}
