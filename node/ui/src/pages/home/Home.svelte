<!-- The first page: the state of the mesh for those who may view it, and images for everybody else. -->
<script lang="ts">
  import { session } from '@/frame/session.svelte';
  import Overview from './Overview.svelte';
  import Welcome from './Welcome.svelte';
</script>

{#if session.viewsFleet}<Overview />{:else}<Welcome />{/if}
