<!-- Runs one action for several sites, and shows the result of each. Closing it skips the remaining sites. -->
<script lang="ts">
  import { onDestroy, type Snippet } from 'svelte';
  import { SvelteMap } from 'svelte/reactivity';
  import { messageOf } from '@/frame/feedback.svelte';
  import { byName, someOf } from '@/frame/format';
  import { Dialog, Form, Prose, Shares, Status, Table } from '@/parts';
  import common from '@text/frame';
  import words from '@text/mesh';
  import { eachSite } from './sites';

  type Work = (site: string) => Promise<string>;
  interface Props {
    title: string;
    names: string[];
    /** Throws on bad input. The returned function resolves to the result at one site. */
    prepare: () => Work | Promise<Work>;
    onclose: () => void;
    children: Snippet;
  }
  let { title, names, prepare, onclose, children }: Props = $props();

  const t = words.each;
  const results = new SvelteMap<string, { tone: 'good' | 'error'; text: string }>();
  const rows = $derived([...results].sort(([a, one], [b, other]) => byName(one.tone, other.tone) || byName(a, b)));
  const failed = $derived(rows.filter(([, { tone }]) => tone === 'error').map(([site]) => site));
  const done = $derived(results.size - failed.length);
  const left = $derived(names.length - results.size);
  let hasBegun = $state(false);
  let isOpen = true;
  onDestroy(() => (isOpen = false));

  async function run(sites: string[]) {
    const work = await prepare();
    hasBegun = true;
    for (const site of sites) results.delete(site);
    await eachSite(sites, async (site) => {
      try {
        if (isOpen) results.set(site, { tone: 'good', text: await work(site) });
      } catch (error) {
        results.set(site, { tone: 'error', text: messageOf(error) });
      }
    });
  }
</script>

<Dialog {title} {onclose}>
  {#if hasBegun}
    <div class="row spread">
      <p role="status">{t.summary(done, failed.length, names.length)}</p>
      <div class="row">
        {#if !left && failed.length}<button onclick={() => run(failed)}>{common.retry}</button>{/if}
        <button class={{ primary: !left }} onclick={onclose} {@attach (button) => button.focus()}>
          {left ? t.stop : common.done}
        </button>
      </div>
    </div>
    <Shares
      shares={[
        ['good', done],
        ['error', failed.length],
        ['neutral', left],
      ]}
    />
    <Table label={common.results} columns={[words.site, t.result]} {rows} key={([site]) => site}>
      {#snippet row([site, { tone, text }])}
        <td class="nowrap">{site}</td>
        <td><Status {tone} wraps><Prose {text} /></Status></td>
      {/snippet}
    </Table>
  {:else}
    <Form submit={t.submit(names.length)} action={() => run(names)} oncancel={onclose}>
      <p class="muted">{someOf(names, 8)}</p>
      {@render children()}
    </Form>
  {/if}
</Dialog>
