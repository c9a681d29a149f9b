<!-- Narrows a list of findings, as `severity` and `fixable` in the address. `page` is the list's name for its page. -->
<script lang="ts">
  import { address, setQuery } from '@/frame/router.svelte';
  import { Check } from '@/parts';
  import t from '@text/security';
  import { SEVERITIES } from './security';

  let { page = 'page' }: { page?: string } = $props();
</script>

<select
  aria-label={t.findings.severity}
  bind:value={() => address.value('severity'), (severity) => setQuery({ severity, [page]: '' })}
>
  <option value="">{t.findings.anySeverity}</option>
  {#each SEVERITIES as severity (severity)}<option value={severity}>{t.severities[severity]}</option>{/each}
</select>
<Check
  label={t.findings.onlyFixable}
  bind:checked={() => !!address.value('fixable'), (only) => setQuery({ fixable: only ? 1 : '', [page]: '' })}
/>
