<!-- The times at which a policy transfers, each as days, start and end. -->
<script lang="ts">
  import Plus from '@lucide/svelte/icons/plus';
  import X from '@lucide/svelte/icons/x';
  import words from '@text/replication';
  import { listOf } from './form';

  let { text = $bindable() }: { text: string } = $props();

  const t = words.form.windows;
  const NEW = '22:00-06:00';
  const TIMES = Array.from({ length: 97 }, (_, quarter) =>
    [quarter >> 2, (quarter % 4) * 15].map((number) => `${number}`.padStart(2, '0')).join(':'),
  );
  const CHOICES = { days: Object.keys(t.dayNames), from: TIMES.slice(0, -1), to: TIMES.slice(1) };
  const windows = $derived(listOf('windows', text));

  function partsOf(window: string) {
    const [, days, from = '00:00', to = '24:00'] = /^(.*?)\s*(?:(\d+:\d+)-(\d+:\d+))?$/.exec(window)!;
    return { days, from, to };
  }

  function change(index: number, part: keyof typeof CHOICES, value: string) {
    const parts = { ...partsOf(windows[index]), [part]: value };
    text = windows.with(index, `${parts.days} ${parts.from}-${parts.to}`).join('; ');
  }
</script>

<fieldset class="stack tight">
  <legend>{words.form.fields.windows[0]}</legend>
  {#each windows.map(partsOf) as parts, index (index)}
    <div class="row tight">
      {#each ['days', 'from', 'to'] as const as part (part)}
        {#if part === 'to'}–{/if}
        <select aria-label={t[part](index + 1)} bind:value={() => parts[part], (value) => change(index, part, value)}>
          {#each new Set([...CHOICES[part], parts[part]]) as value (value)}<option {value}>
              {t.dayNames[value] ?? value}
            </option>{/each}
        </select>
      {/each}
      <button
        type="button"
        class="icon"
        aria-label={t.remove(index + 1)}
        onclick={() => (text = windows.toSpliced(index, 1).join('; '))}
      >
        <X />
      </button>
    </div>
  {/each}
  <div class="row">
    <button type="button" class="small" onclick={() => (text = [...windows, NEW].join('; '))}><Plus />{t.add}</button>
    {#if !windows.length}<span class="muted small">{words.form.fields.windows[1]}</span>{/if}
  </div>
</fieldset>
