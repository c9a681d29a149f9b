<!-- The settings of the whole mesh. -->
<script lang="ts">
  import { api, body } from '@/api/client';
  import { resource } from '@/frame/resource.svelte';
  import { Load, Page } from '@/parts';
  import menu from '@text/menu';
  import t from '@text/settings';
  import TagRules from '../projects/retention/TagRules.svelte';
  import SettingsForm from './SettingsForm.svelte';

  async function loadSettings() {
    const [stored, system] = await Promise.all([body(api.GET('/configurations')), body(api.GET('/systeminfo'))]);
    // Until it is set, this setting only tells whether a webhook exists. `/systeminfo` tells whether events are sent.
    stored.notification_enable.value = system.notification_enable !== false;
    return stored;
  }

  const settings = resource(() => Promise.all([loadSettings(), body(api.GET('/auditlog-exts/events'))]), {
    topics: ['access'],
  });
</script>

<Page title={menu.settings} lead={t.lead}>
  <Load from={settings}>
    {#snippet children([stored, events])}
      <SettingsForm {stored} events={events.map(({ event_type }) => event_type)} />
    {/snippet}
  </Load>
  <TagRules kind="defaults" may={() => true} />
</Page>
