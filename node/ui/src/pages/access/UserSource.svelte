<!-- The lines of a user's facts that tell where the account comes from. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { Time } from '@/parts';
  import access from '@text/access';
  import common from '@text/frame';

  let { identity }: { identity: Api['UserIdentity'] } = $props();

  const t = access.identity;
</script>

<dt>{t.name}</dt>
<dd>{identity.name}</dd>
<dt>{t.groups}</dt>
<dd>{identity.groups.join(', ') || common.none}</dd>
<dt>{t.confirmed}</dt>
<dd><Time at={identity.confirmation_time} otherwise={t.notYet} /></dd>
{#if identity.password_kept_until}
  <dt>{t.keptUntil}</dt>
  <dd><Time at={identity.password_kept_until} /></dd>
{/if}
