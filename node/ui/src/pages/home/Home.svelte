<!-- The first page: the state of the mesh for administrators, and images for everybody else. -->
<script lang="ts">
  import { session } from '@/frame/session.svelte';
  import Overview from './Overview.svelte';
  import Welcome from './Welcome.svelte';
</script>

{#if session.isAdmin}<Overview />{:else}<Welcome />{/if}
