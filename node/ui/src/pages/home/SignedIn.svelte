<!-- The frame shows the form in place of this page. Afterwards it leads back to where the user was. -->
<script lang="ts">
  import { onMount } from 'svelte';
  import { address, go, link, ROOT } from '@/frame/router.svelte';

  onMount(() => {
    const next = address.value('next');
    go(next.startsWith(`${ROOT}/`) ? next : link('/'), { replace: true });
  });
</script>
