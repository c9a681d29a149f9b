// Draws the map on a canvas. Positions scale with the view; text and symbols keep their size.
import type { Api } from '@/api/client';
import { bytes, milliseconds, percent } from '@/frame/format';
import t from '@text/mesh';
import { LOSSY, type JudgedSite } from '../sites';
import { bounds, type Layout, type Place, type Point } from './layout';

export const COLOURS = [
  'surface',
  'sunken',
  'line',
  'edge',
  'text',
  'muted',
  'accent',
  'good',
  'warning',
  'error',
] as const;

/** A point of the layout is drawn at `point * scale + view`. */
export interface View extends Point {
  scale: number;
}

export interface Scene {
  layout: Layout;
  /** By name, the worst first. */
  sites: Map<string, JudgedSite>;
  links: Api['MeshLink'][];
  view: View;
  width: number;
  height: number;
  /** The site under the pointer. */
  chosen: string | undefined;
  colours: Record<(typeof COLOURS)[number], string>;
  font: string;
}

type Pen = CanvasRenderingContext2D;

/** From this scale on there is room for all labels. */
const NEAR = 0.62;
const MOST_NAMES = 40;
const MOST_MEASURED_LINKS = 6;
const MOST_BENT_LINKS = 200;
const DASHES = { quic: [], tcp: [6, 4], relay: [2, 3] };

export function draw(pen: Pen, scene: Scene) {
  const { layout, view, colours } = scene;
  const isNear = view.scale >= NEAR;
  pen.lineJoin = 'round';
  pen.textBaseline = 'middle';
  const outlines = [
    ...layout.regions.filter(([{ region }]) => region).map((places) => outline(pen, scene, places, false)),
    ...layout.uplinks.map((places) => outline(pen, scene, places, true)),
  ];
  const measured = drawLinks(pen, scene);
  pen.textAlign = 'left';
  for (const { label, corner, isUplink } of outlines) {
    pen.font = isUplink ? `10px ${scene.font}` : `600 12px ${scene.font}`;
    const at = isUplink ? { x: corner.x + 7, y: corner.y + 11 } : { x: corner.x + 2, y: corner.y - 11 };
    if (isNear || !isUplink) write(pen, scene, label, at, colours.muted);
  }
  const size = Math.max(3, Math.min(9, view.scale * 20));
  for (const place of layout.places) symbol(pen, scene, scene.sites.get(place.name)!, onScreen(view, place), size);

  pen.textAlign = 'center';
  pen.font = `11px ${scene.font}`;
  for (const [link, middle] of measured)
    write(pen, scene, measures(link), middle, isLossy(link) ? colours.warning : colours.muted);

  drawNames(pen, scene, size);
}

/** Names the chosen site, then those with problems, then the others, as far as the names do not cover each other. */
function drawNames(pen: Pen, scene: Scene, size: number) {
  const { layout, view, chosen } = scene;
  const isCrowded = view.scale < NEAR && layout.places.length > MOST_NAMES;
  const sites = [...scene.sites.values()].filter(
    ({ site, state }) => !isCrowded || site === chosen || state !== 'healthy',
  );
  const written: { x: number; y: number; reach: number }[] = [];
  for (const site of sites.sort((a, b) => Number(b.site === chosen) - Number(a.site === chosen))) {
    const { x, y } = onScreen(view, layout.byName.get(site.site)!);
    const reach = Math.min(site.site.length, 36) * 3.6;
    if (x < -reach || y < -50 || x > scene.width + reach || y > scene.height) continue;
    if (written.some((other) => Math.abs(other.x - x) < other.reach + reach && Math.abs(other.y - y) < 30)) continue;
    if (written.push({ x, y, reach }) > 2 * MOST_NAMES) return;
    pen.font = `600 12px ${scene.font}`;
    write(pen, scene, site.site, { x, y: y + size + 15 }, scene.colours.text);
    pen.font = `11px ${scene.font}`;
    if (site.state !== 'healthy')
      write(pen, scene, t.states[site.state], { x, y: y + size + 30 }, colourOf(scene, site));
  }
}

const onScreen = (view: View, { x, y }: Point) => ({ x: x * view.scale + view.x, y: y * view.scale + view.y });
const isLossy = (link: Api['MeshLink']) => (link.loss ?? 0) >= LOSSY;

function colourOf({ colours }: Scene, { tone }: JudgedSite): string {
  return tone === 'info' || tone === 'neutral' ? colours.muted : colours[tone];
}

function measures(link: Api['MeshLink']): string {
  const trip = link.round_trip_micros == null ? [] : [milliseconds(link.round_trip_micros / 1000)];
  const loss = isLossy(link) ? [t.lost(percent(link.loss!))] : [];
  return [...trip, t.rate(bytes(link.sent_per_second + link.received_per_second)), ...loss].join(' · ');
}

/** Writes on a patch of the background, so that no line runs through the text. */
function write(pen: Pen, { colours }: Scene, text: string, { x, y }: Point, colour: string) {
  const shown = text.length > 36 ? `${text.slice(0, 35)}…` : text;
  const { width } = pen.measureText(shown);
  pen.beginPath();
  pen.roundRect(x - (pen.textAlign === 'center' ? width / 2 : 0) - 3, y - 8, width + 6, 15, 4);
  pen.fillStyle = colours.surface;
  pen.fill();
  pen.fillStyle = colour;
  pen.fillText(shown, x, y);
}

/** Draws the outline of a region, or the dotted one of an uplink group. Its label comes after the links. */
function outline(pen: Pen, { view, colours }: Scene, places: Place[], isUplink: boolean) {
  const { left, top, right, bottom } = bounds(places);
  const margin = isUplink ? 44 : 60;
  const corner = onScreen(view, { x: left - margin - 20, y: top - margin });
  const far = onScreen(view, { x: right + margin + 20, y: bottom + margin + 6 });
  pen.beginPath();
  pen.roundRect(corner.x, corner.y, far.x - corner.x, far.y - corner.y, 10);
  pen.lineWidth = 1;
  pen.setLineDash(isUplink ? [2, 3] : []);
  pen.strokeStyle = isUplink ? colours.edge : colours.line;
  pen.fillStyle = colours.sunken;
  if (!isUplink) pen.fill();
  pen.stroke();
  pen.setLineDash([]);
  return { label: isUplink ? t.uplinkGroup(places[0].uplink) : places[0].region, corner, isUplink };
}

/** Returns the links whose figures are to be written, each with its middle. */
function drawLinks(pen: Pen, { layout, links, view, chosen, colours }: Scene): [Api['MeshLink'], Point][] {
  const measured: [Api['MeshLink'], Point][] = [];
  // One path for each look: thousands of single strokes would take too long.
  const looks = new Map<string, { path: Path2D; colour: string; width: number; dash: number[]; isFaint: boolean }>();
  for (const link of links) {
    const [from, to] = [layout.byName.get(link.from), layout.byName.get(link.to)];
    if (!from || !to) continue;
    const isChosen = link.from === chosen || link.to === chosen;
    const rate = link.sent_per_second + link.received_per_second;
    const colour = isLossy(link) ? colours.warning : isChosen ? colours.accent : colours.edge;
    const width = rate > 2 ** 20 ? 3 : rate > 2 ** 15 || isChosen ? 2 : 1;
    const dash = DASHES[link.path];
    const key = `${colour} ${width} ${link.path} ${isChosen}`;
    if (!looks.has(key))
      looks.set(key, { path: new Path2D(), colour, width, dash, isFaint: !isChosen && !isLossy(link) });
    const [a, b] = [onScreen(view, from), onScreen(view, to)];
    const { path } = looks.get(key)!;
    path.moveTo(a.x, a.y);
    // A straight line would run through the sites between its ends, and seem to connect them.
    const bend = links.length > MOST_BENT_LINKS ? 0 : a.x < b.x ? 0.08 : -0.08;
    const middle = { x: (a.x + b.x) / 2 + (b.y - a.y) * bend, y: (a.y + b.y) / 2 - (b.x - a.x) * bend };
    if (bend) path.quadraticCurveTo(2 * middle.x - (a.x + b.x) / 2, 2 * middle.y - (a.y + b.y) / 2, b.x, b.y);
    else path.lineTo(b.x, b.y);
    if (
      view.scale >= NEAR
        ? isChosen || links.length <= MOST_MEASURED_LINKS
        : isChosen && layout.places.length <= MOST_NAMES
    ) {
      measured.push([link, middle]);
    }
  }
  for (const { path, colour, width, dash, isFaint } of looks.values()) {
    pen.globalAlpha = isFaint ? Math.max(0.15, Math.min(1, 40 / links.length)) : 1;
    pen.strokeStyle = colour;
    pen.lineWidth = width;
    pen.setLineDash(dash);
    pen.stroke(path);
  }
  pen.globalAlpha = 1;
  pen.setLineDash([]);
  return measured;
}

/** A circle for a healthy site, a triangle for a warning, a square for an error, and a dot without news. An authority has a ring. */
function symbol(pen: Pen, scene: Scene, site: JudgedSite, { x, y }: Point, size: number) {
  const { tone } = site;
  if (site.authority) {
    pen.beginPath();
    pen.arc(x, y, size * 1.6, 0, 2 * Math.PI);
    pen.fillStyle = scene.colours.surface;
    pen.fill();
    pen.lineWidth = 1.5;
    pen.strokeStyle = scene.colours.accent;
    pen.stroke();
  }
  pen.beginPath();
  if (tone === 'warning') {
    pen.moveTo(x, y - size * 1.25);
    pen.lineTo(x + size * 1.2, y + size * 0.85);
    pen.lineTo(x - size * 1.2, y + size * 0.85);
  } else if (tone === 'error') pen.rect(x - size, y - size, 2 * size, 2 * size);
  else pen.arc(x, y, tone === 'good' ? size : size / 2, 0, 2 * Math.PI);
  pen.fillStyle = colourOf(scene, site);
  pen.fill();
}
