<!-- Whether a user can sign in. -->
<script lang="ts">
  import { Status } from '@/parts';
  import t from '@text/access';
  import { entry } from '../images/json';
  import type { User } from './users';

  let { user }: { user: User } = $props();

  const refused = $derived(user.identity?.refused);
</script>

{#if user.disabled}
  <Status tone="neutral">{t.disabled}</Status>
{:else if refused}
  <Status tone="warning">{entry(t.identity.refusals, refused) ?? refused}</Status>
{:else}
  <Status tone="good">{t.active}</Status>
{/if}
