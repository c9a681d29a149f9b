<!-- Revokes a stolen site: first shows what that does, afterwards which secrets to replace. -->
<script lang="ts">
  import { api, body, type Api } from '@/api/client';
  import { asPreviewed } from '@/frame/confirmed';
  import { shell, shortDigest } from '@/frame/format';
  import { resource } from '@/frame/resource.svelte';
  import { Code, Dialog, Field, Form, Load, Notice } from '@/parts';
  import common from '@text/frame';
  import t from '@text/mesh';

  /** `target` is the site's name, or the key of one whose name may have passed to another. */
  let { name, target, onclose }: { name: string; target: string; onclose: () => void } = $props();

  const EFFECTS = ['goes', 'returns', 'stays', 'stays_deleted'] as const;
  let stolenAt = $state('');
  let typed = $state('');
  let result = $state.raw<Api['RemovedSite']>();

  const since = $derived(Date.parse(stolenAt) || undefined);
  const end = (preview: boolean, fingerprint?: string | null) =>
    body(api.POST('/mesh/endings', { body: { site: target, how: 'compromised', since, preview, fingerprint } }));
  const preview = resource(async () => ({ since, effect: (await end(true)) as Api['RemovalPreview'] }), {
    immutable: true,
  });
  const isPreviewed = $derived(!!preview.data && preview.data.since === since && !preview.error);

  async function revoke() {
    const request = end(false, preview.data!.effect.fingerprint);
    result = (await asPreviewed(request, preview.reload)) as Api['RemovedSite'];
  }
</script>

{#if result}
  {const { people, robots } = $derived(result.rotate)}
  {const out = $derived(result.issued.filter(({ stands }) => !stands))}
  <Dialog title={t.revokedTitle(name)} wide {onclose}>
    <Notice tone={people.length + robots.length ? 'warning' : 'good'}>
      {people.length + robots.length ? t.rotate : t.nothingToRotate}
    </Notice>
    {#each [{ label: t.people, lines: people.map((person) => shell`portolan user passwd ${person}`) }, { label: t.robots, lines: robots.map((robot) => shell`portolan robot refresh ${robot}`) }, { label: t.inviteAgain, lines: out.map(({ site }) => shell`portolan mesh invite ${site}`) }].filter(({ lines }) => lines.length) as { label, lines } (label)}
      <div class="stack tight">
        <h3>{label}</h3>
        <Code {label} text={lines.join('\n')} />
      </div>
    {/each}
    <p>{t.revokedAudit}</p>
    <div><button class="primary" onclick={onclose}>{common.done}</button></div>
  </Dialog>
{:else}
  <Dialog title={t.revokeTitle(name)} wide {onclose}>
    <Form submit={t.revoke} action={revoke} danger disabled={typed.trim() !== name || !isPreviewed} oncancel={onclose}>
      <p>{t.revokeLead}</p>
      <Field label={t.stolenAt} hint={t.stolenAtHint} type="datetime-local" bind:value={stolenAt} />
      <Load from={preview}>
        {#snippet children({ effect })}
          {#each effect.warnings as warning, index (index)}<Notice tone="warning">{warning}</Notice>{/each}
          {#if effect.issued.length}<Notice tone="warning">{t.admittedBy(effect.issued)}</Notice>{/if}
          <strong>{t.voided(effect.written.reduce((sum, records) => sum + records.void, 0))}</strong>
          <dl class="facts">
            {#each EFFECTS as key (key)}
              {const { items, total } = $derived(effect[key])}
              <dt>{t.effects[key]}</dt>
              <dd>
                {#each items as item, index (index)}
                  <div>
                    <span class="muted">{t.effectKinds[item.kind] ?? item.kind}</span>
                    {item.name}
                    {#if item.digest}<code class="muted">{shortDigest(item.digest)}</code>{/if}
                  </div>
                {:else}
                  <span class="muted">{t.nothing}</span>
                {/each}
                {#if total > items.length}<span class="muted">{t.andMore(total - items.length)}</span>{/if}
              </dd>
            {/each}
          </dl>
        {/snippet}
      </Load>
      <Field label={common.typeToConfirm(name)} bind:value={typed} />
    </Form>
  </Dialog>
{/if}
