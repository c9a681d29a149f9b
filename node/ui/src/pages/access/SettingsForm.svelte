<!-- The settings that nodes obey. The API has more, which only Harbor's clients read. -->
<script lang="ts">
  import { api, type Api } from '@/api/client';
  import { readBanner, withMessage } from '@/frame/banner';
  import { notify } from '@/frame/feedback.svelte';
  import { Card, Check, Field, Form, Select } from '@/parts';
  import a from '@text/access';
  import common from '@text/frame';
  import t from '@text/settings';
  import PermissionTable from './PermissionTable.svelte';
  import QuotaField from './QuotaField.svelte';

  type Stored = Api['ConfigurationsResponse'];
  type Values = { [Name in keyof Stored]-?: NonNullable<Stored[Name]>['value'] };
  let { stored, events }: { stored: Stored; events: string[] } = $props();

  const DAY = 86_400;

  // Only what the user has touched is sent. The rest follows the node.
  let changes = $state<Partial<Values>>({});
  const values = $derived(
    Object.fromEntries(Object.entries(stored).map(([name, { value }]) => [name, value])) as Values,
  );
  const get =
    <Name extends keyof Values>(name: Name) =>
    () =>
      (name in changes ? changes[name] : values[name]) as Values[Name];
  const set =
    <Name extends keyof Values>(name: Name) =>
    (value: Values[Name]) =>
      (changes[name] = value);

  // What was saved is shown until the node's answer has it too.
  let saved: Partial<Values> = {};
  $effect(() => {
    for (const name of Object.keys(values) as (keyof Values)[]) {
      if (name in saved && saved[name] === values[name]) {
        if (changes[name] === saved[name]) delete changes[name];
        delete saved[name];
      }
    }
  });

  /** `create_artifact` as `artifact:create`. */
  const wordOf = (event: string) => event.replace(/^([a-z]+)_(.*)/, '$2:$1');
  const off = $derived(
    get('disabled_audit_log_event_types')()
      .toLowerCase()
      .split(',')
      .map((event) => event.trim()),
  );
  const logged = $derived(events.filter((event) => !off.includes(event)).map(wordOf));

  function log(words: string[]) {
    changes.disabled_audit_log_event_types = events.filter((event) => !words.includes(wordOf(event))).join(',');
  }

  async function save() {
    const body = { ...changes };
    if (!Object.keys(body).length) return notify(t.unchanged);
    await api.PUT('/configurations', { body });
    saved = body;
    notify(a.saved);
  }
</script>

<Form submit={common.save} action={save}>
  <div class="columns">
    <div class="stack">
      <Card title={t.accounts}>
        <Field
          label={t.sessionMinutes}
          hint={t.sessionHint}
          type="number"
          min="1"
          required
          field="session_timeout"
          bind:value={get('session_timeout'), set('session_timeout')}
        />
        <Field
          label={t.tokenMinutes}
          hint={t.tokenHint}
          type="number"
          min="1"
          required
          field="token_expiration"
          bind:value={get('token_expiration'), set('token_expiration')}
        />
        <Field
          label={t.offlineDays}
          hint={t.offlineHint}
          type="number"
          min="0"
          step="any"
          required
          field="login_offline_seconds"
          bind:value={
            () => get('login_offline_seconds')() / DAY, (days) => set('login_offline_seconds')(Math.round(days * DAY))
          }
        />
        <Field
          label={t.robotPrefix}
          hint={t.robotPrefixHint}
          required
          field="robot_name_prefix"
          bind:value={get('robot_name_prefix'), set('robot_name_prefix')}
        />
        <Check
          label={t.selfRegistration}
          hint={t.selfRegistrationHint}
          bind:checked={get('self_registration'), set('self_registration')}
        />
      </Card>
      <Card title={t.webhooks}>
        <Check label={t.sendWebhooks} bind:checked={get('notification_enable'), set('notification_enable')} />
        <Field
          label={t.networks}
          hint={t.networksHint}
          field="webhook_allowed_networks"
          bind:value={get('webhook_allowed_networks'), set('webhook_allowed_networks')}
        />
      </Card>
    </div>
    <div class="stack">
      <Card title={t.projects}>
        <Select
          label={t.creation}
          bind:value={get('project_creation_restriction'), set('project_creation_restriction')}
          options={[
            { value: 'everyone', label: t.everyone },
            { value: 'adminonly', label: t.adminOnly },
          ]}
        />
        {#key values.storage_per_project}
          <QuotaField label={t.defaultQuota} bind:limit={get('storage_per_project'), set('storage_per_project')} />
        {/key}
        <Check
          label={t.quotas}
          hint={t.quotasHint}
          bind:checked={get('quota_per_project_enable'), set('quota_per_project_enable')}
        />
        <Field
          label={t.retentionSchedule}
          hint={t.retentionScheduleHint}
          field="retention_schedule"
          bind:value={get('retention_schedule'), set('retention_schedule')}
        />
      </Card>
      <Card title={t.audit}>
        <details>
          <summary>{t.events(events.length - logged.length)}</summary>
          <PermissionTable offered={events.map(wordOf)} bind:held={() => logged, log} />
        </details>
        <Field
          label={t.syslog}
          hint={t.syslogHint}
          field="audit_log_forward_endpoint"
          bind:value={get('audit_log_forward_endpoint'), set('audit_log_forward_endpoint')}
        />
      </Card>
      <Card title={t.maintenance}>
        <Check label={t.readOnly} hint={t.readOnlyHint} bind:checked={get('read_only'), set('read_only')} />
        <Field
          label={t.banner}
          hint={t.bannerHint}
          bind:value={
            () => readBanner(get('banner_message')()).message,
            (text) => set('banner_message')(withMessage(values.banner_message, text))
          }
        />
      </Card>
    </div>
  </div>
</Form>
