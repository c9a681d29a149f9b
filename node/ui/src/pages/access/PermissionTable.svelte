<!-- A checkbox for each permission, by resource. What is held is shown even if it is not offered. -->
<script lang="ts">
  import { byResource } from './permissions';

  let { offered, held = $bindable() }: { offered: string[]; held: string[] } = $props();

  // svelte-ignore state_referenced_locally (a box must not vanish when it is unticked)
  const atFirst = [...held];
  const groups = $derived(byResource([...offered, ...atFirst]));

  function set(word: string, isHeld: boolean) {
    held = isHeld ? [...held, word] : held.filter((other) => other !== word);
  }
</script>

<dl class="facts small">
  {#each groups as [resource, actions] (resource)}
    <dt>{resource}</dt>
    <dd class="row">
      {#each actions as action (action)}
        {const word = $derived(`${resource}:${action}`)}
        <label class="row tight">
          <input
            type="checkbox"
            aria-label="{resource} {action}"
            bind:checked={() => held.includes(word), (isHeld) => set(word, isHeld)}
          />
          {action}
        </label>
      {/each}
    </dd>
  {/each}
</dl>

<style>
  dl {
    margin-top: 0.4rem;
    line-height: 1.5rem;
  }
  dd {
    gap: 0.1rem 0.5rem;
  }
  label {
    min-width: 4.4rem;
  }
</style>
