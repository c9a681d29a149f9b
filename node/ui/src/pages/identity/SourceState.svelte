<!-- What a site knows about reaching a directory or a provider. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { messageOf } from '@/frame/feedback.svelte';
  import { Status } from '@/parts';

  let { source }: { source: Api['IdentitySourceResp'] } = $props();

  // A text that begins with a URL gets no capital.
  const text = $derived(messageOf(source.state));
</script>

<Status tone={source.disabled ? 'neutral' : source.has_problem ? 'warning' : 'good'} wraps>
  {text}
</Status>
