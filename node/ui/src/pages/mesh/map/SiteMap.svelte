<!-- The map: drag to move it, point at a site to see its links, click to open it. -->
<script lang="ts">
  import Maximize from '@lucide/svelte/icons/maximize';
  import Minus from '@lucide/svelte/icons/minus';
  import Plus from '@lucide/svelte/icons/plus';
  import { untrack } from 'svelte';
  import { prefersReducedMotion } from 'svelte/motion';
  import { devicePixelRatio } from 'svelte/reactivity/window';
  import type { Api } from '@/api/client';
  import { colours } from '@/frame/appearance.svelte';
  import { siteLink } from '@/frame/links';
  import { go } from '@/frame/router.svelte';
  import t from '@text/mesh';
  import type { JudgedSite } from '../sites';
  import { COLOURS, draw, type View } from './draw';
  import { bounds, Layout, type Member, type Point } from './layout';

  let { sites, links }: { sites: JudgedSite[]; links: Api['MeshLink'][] } = $props();

  const MARGIN = 95;
  let width = $state(0);
  let height = $state(0);
  let chosen = $state<string>();
  /** Set once the user has moved the map. Until then it shows all sites. */
  let ownView = $state.raw<View>();
  let drag: { from: Point; view: View; hasMoved: boolean } | undefined;

  // As text, so that the layout is made anew only when a site comes, goes or moves to another group.
  const members = $derived(
    JSON.stringify(
      sites
        .map(({ site, labels }): Member => ({ name: site, region: labels.region ?? '', uplink: labels.uplink ?? '' }))
        .sort((a, b) => (a.name < b.name ? -1 : 1)),
    ),
  );
  const isLarge = $derived(sites.length > 12);
  const aspect = $derived(width <= 700 ? 1 : isLarge ? 1.7 : 3);
  const layout = $derived(new Layout(JSON.parse(members), aspect));
  const byName = $derived(new Map(sites.map((site) => [site.site, site])));

  function currentView(): View {
    if (ownView) return ownView;
    const { left, top, right, bottom } = bounds(layout.places);
    const scale = Math.min(
      1,
      (width - 24) / (right - left + 2 * MARGIN - 20),
      (height - 30) / (bottom - top + 2 * MARGIN - 40),
    );
    return { scale, x: (width - (left + right) * scale) / 2, y: (height + 10 - (top + bottom) * scale) / 2 };
  }

  function zoom(factor: number, { x, y }: Point = { x: width / 2, y: height / 2 }) {
    const view = currentView();
    const scale = Math.min(2.5, Math.max(0.03, view.scale * factor));
    ownView = { scale, x: x - ((x - view.x) * scale) / view.scale, y: y - ((y - view.y) * scale) / view.scale };
  }

  function siteAt({ offsetX, offsetY }: MouseEvent): string | undefined {
    const { x, y, scale } = currentView();
    return layout.find({ x: (offsetX - x) / scale, y: (offsetY - y) / scale }, Math.max(30, 12 / scale))?.name;
  }

  function paint(canvas: HTMLCanvasElement) {
    const pen = canvas.getContext('2d')!;
    const look = { colours: colours(...COLOURS), font: getComputedStyle(canvas).fontFamily };
    $effect(() => {
      const scene = { ...look, layout, sites: byName, links, chosen, width, height };
      const ratio = devicePixelRatio.current ?? 1;
      const [pixelsWide, pixelsHigh] = [Math.round(width * ratio), Math.round(height * ratio)];
      void ownView;
      let frame = requestAnimationFrame(function render() {
        const isMoving = scene.layout.step();
        if (isMoving) frame = requestAnimationFrame(render);
        if (isMoving && prefersReducedMotion.current) return;
        if (canvas.width !== pixelsWide || canvas.height !== pixelsHigh)
          [canvas.width, canvas.height] = [pixelsWide, pixelsHigh];
        pen.setTransform(ratio, 0, 0, ratio, 0, 0);
        pen.clearRect(0, 0, width, height);
        draw(pen, { ...scene, view: untrack(currentView) });
      });
      return () => cancelAnimationFrame(frame);
    });
  }

  function onpointerdown(event: PointerEvent) {
    drag = { from: { x: event.clientX, y: event.clientY }, view: currentView(), hasMoved: false };
  }

  function onpointermove(event: PointerEvent) {
    if (!drag || !event.buttons) return void (chosen = siteAt(event));
    const [x, y] = [event.clientX - drag.from.x, event.clientY - drag.from.y];
    drag.hasMoved ||= Math.hypot(x, y) > 4;
    if (drag.hasMoved) ownView = { ...drag.view, x: drag.view.x + x, y: drag.view.y + y };
  }

  function onclick(event: MouseEvent) {
    const site = drag?.hasMoved ? undefined : siteAt(event);
    if (site) go(siteLink(site));
  }

  // The wheel alone scrolls the page. A pinch on a touchpad comes with the control key.
  function onwheel(event: WheelEvent) {
    if (!event.ctrlKey && !event.metaKey) return;
    event.preventDefault();
    zoom(Math.exp(-event.deltaY / 300), { x: event.offsetX, y: event.offsetY });
  }
</script>

<section aria-label={t.map}>
  <div
    class={['view', { large: isLarge }]}
    role="img"
    aria-label={t.mapLabel(sites.length, links.length)}
    bind:clientWidth={width}
    bind:clientHeight={height}
  >
    <canvas
      class={{ pointing: chosen }}
      {onpointerdown}
      {onpointermove}
      {onclick}
      {onwheel}
      onpointerleave={() => (chosen = undefined)}
      {@attach paint}
    ></canvas>
  </div>
  <div class="row spread foot">
    <div class="row legend muted small">
      <span><i class="good"></i>{t.states.healthy}</span>
      <span><i class="warning"></i>{t.warning}</span>
      <span><i class="error"></i>{t.error}</span>
      <span><i class="authority"></i>{t.authority}</span>
      <span><i class="line"></i>{t.paths.quic}</span>
      <span><i class="line tcp"></i>{t.paths.tcp}</span>
      <span><i class="line relay"></i>{t.paths.relay}</span>
      <span><i class="line lossy"></i>{t.lossy}</span>
    </div>
    <div class="row tight">
      <button class="icon" aria-label={t.zoomIn} title={t.zoomIn} onclick={() => zoom(1.5)}><Plus /></button>
      <button class="icon" aria-label={t.zoomOut} title={t.zoomOut} onclick={() => zoom(1 / 1.5)}><Minus /></button>
      <button class="icon" aria-label={t.fit} title={t.fit} onclick={() => (ownView = undefined)}><Maximize /></button>
    </div>
  </div>
</section>

<style>
  section {
    border: 1px solid var(--line);
    border-radius: var(--radius);
    background: var(--surface);
  }
  .view {
    height: 23rem;
  }
  .large {
    height: min(36rem, 70vh);
  }
  canvas {
    display: block;
    width: 100%;
    height: 100%;
    cursor: grab;
    touch-action: pan-y;
  }
  .pointing {
    cursor: pointer;
  }
  .foot {
    padding: 0.35rem 0.5rem 0.35rem 1rem;
    border-top: 1px solid var(--line);
  }
  .legend {
    gap: 0.1rem 1rem;
  }
  i {
    display: inline-block;
    width: 0.65rem;
    height: 0.65rem;
    margin-right: 0.35rem;
  }
  .good {
    border-radius: 50%;
    background: var(--good);
  }
  .warning {
    clip-path: polygon(50% 0, 100% 100%, 0 100%);
    background: var(--warning);
  }
  .error {
    background: var(--error);
  }
  .authority {
    border: 1.5px solid var(--accent);
    border-radius: 50%;
  }
  .line {
    width: 1.1rem;
    height: 0.35rem;
    border-top: 2px solid var(--edge);
  }
  .tcp {
    border-top-style: dashed;
  }
  .relay {
    border-top-style: dotted;
  }
  .lossy {
    border-color: var(--warning);
  }
</style>
