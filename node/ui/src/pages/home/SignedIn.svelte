<!-- The frame shows the form in place of this page. Afterwards it leads back to where the user was. -->
<script lang="ts">
  import { onMount } from 'svelte';
  import { address, go, link } from '@/frame/router.svelte';

  onMount(() => go(address.value('next') || link('/'), { replace: true }));
</script>
