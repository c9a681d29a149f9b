<!-- A label with its colour. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { Badge } from '@/parts';
  import { colourOf } from './labels';

  let { label }: { label: Api['Label'] } = $props();
</script>

<Badge>
  <svg width="8" height="8" aria-hidden="true">
    <circle cx="4" cy="4" r="4" fill={colourOf(label) ?? 'currentColor'} />
  </svg>
  {label.name}
</Badge>
