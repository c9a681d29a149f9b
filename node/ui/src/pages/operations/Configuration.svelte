<!-- The configuration of a node, with the origin of each value. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { resource } from '@/frame/resource.svelte';
  import { address, setQuery } from '@/frame/router.svelte';
  import { Card, Check, Empty, Load, LocalTable, Page, SitePicker } from '@/parts';
  import common from '@text/frame';
  import t from '@text/operations';
  import { there } from './site';

  const configuration = resource(() => body(api.GET('/mesh/node/configuration', there())));
  const onlySet = $derived(address.value('only') === 'set');
</script>

<Page title={t.configuration} lead={t.configurationLead}>
  {#snippet actions()}<SitePicker />{/snippet}
  <Card>
    <Load from={configuration}>
      {#snippet children({ keys })}
        <LocalTable
          label={t.configuration}
          columns={[t.key, t.value, t.origin]}
          rows={keys.filter(({ origin }) => !onlySet || origin !== 'default')}
          search={t.searchKeys}
          searched={({ key, value, description }) => `${key} ${value} ${description}`}
        >
          {#snippet tools()}
            <Check
              label={t.onlySet}
              bind:checked={() => onlySet, (is) => setQuery({ only: is ? 'set' : '', page: '' })}
            />
          {/snippet}
          {#snippet row({ key, value, origin, description })}
            <td>
              <code>{key}</code>
              <div class="muted small">
                {#each description.split('`') as part, index (index)}{#if index % 2}<code>
                      {part}
                    </code>{:else}{part}{/if}{/each}
              </div>
            </td>
            <td><code>{value || common.none}</code></td>
            <td class={{ muted: origin === 'default' }}>{origin}</td>
          {/snippet}
          {#snippet empty()}<Empty text={t.allDefault} />{/snippet}
        </LocalTable>
      {/snippet}
    </Load>
  </Card>
</Page>
