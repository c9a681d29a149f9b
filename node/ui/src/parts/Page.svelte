<!-- A page: its title, the way to it, its main actions and its content. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import t from '@text/frame';

  interface Props {
    title: string;
    lead?: string;
    /** The pages above this one, the highest first. */
    trail?: { label: string; href: string }[];
    badges?: Snippet;
    actions?: Snippet;
    children: Snippet;
  }
  let { title, lead, trail = [], badges, actions, children }: Props = $props();
</script>

<svelte:head><title>{title} · {t.product}</title></svelte:head>

<div class="row spread head">
  <div class="titles">
    {#if trail.length}
      <nav aria-label={t.breadcrumbs}>
        {#each trail as { label, href } (href)}<a {href}>{label}</a><span aria-hidden="true">/</span>{/each}
      </nav>
    {/if}
    <div class="row">
      <h1>{title}</h1>
      {@render badges?.()}
    </div>
    {#if lead}<p class="muted">{lead}</p>{/if}
  </div>
  {#if actions}<div class="row">{@render actions()}</div>{/if}
</div>
{@render children()}

<style>
  .head {
    align-items: end;
    gap: 0.75rem 1.5rem;
  }
  .titles {
    flex: 1 1 20rem;
    display: grid;
    gap: 0.2rem;
    min-width: 0;
    overflow-wrap: anywhere;
  }
  nav {
    overflow-wrap: anywhere;
  }
  nav span {
    padding: 0 0.45rem;
    color: var(--muted);
  }
  p {
    max-width: 52rem;
  }
</style>
