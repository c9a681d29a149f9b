// Draws the map on a canvas. Positions scale with the view; text and symbols keep their size.
import type { Api } from '@/api/client';
import { bytes, milliseconds, percent } from '@/frame/format';
import t from '@text/mesh';
import { LOSSY, TONES, type JudgedSite } from '../sites';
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
  sites: Map<string, JudgedSite>;
  links: Api['MeshLink'][];
  view: View;
  /** The site under the pointer. */
  chosen: string | undefined;
  colours: Record<(typeof COLOURS)[number], string>;
  font: string;
}

type Pen = CanvasRenderingContext2D;

/** Below this scale names would overlap, so only the chosen site and a few with problems get theirs. */
const NAMES_FROM = 0.62;
const MOST_NAMED_PROBLEMS = 12;
const MOST_MEASURED_LINKS = 8;

export function draw(pen: Pen, scene: Scene) {
  const { layout, view, colours } = scene;
  const isNear = view.scale >= NAMES_FROM;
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

  let namedProblems = 0;
  for (const place of layout.places) {
    const { state } = scene.sites.get(place.name)!;
    const isIll = state !== 'healthy';
    if (!isNear && place.name !== scene.chosen && !(isIll && namedProblems++ < MOST_NAMED_PROBLEMS)) continue;
    const { x, y } = onScreen(view, place);
    if (x < 0 || y < -50 || x > pen.canvas.width || y > pen.canvas.height) continue;
    pen.font = `600 12px ${scene.font}`;
    write(pen, scene, place.name, { x, y: y + size + 13 }, colours.text);
    pen.font = `11px ${scene.font}`;
    if (isIll) write(pen, scene, t.states[state], { x, y: y + size + 27 }, toneOf(scene, state));
  }
}

const onScreen = (view: View, { x, y }: Point) => ({ x: x * view.scale + view.x, y: y * view.scale + view.y });
const isLossy = (link: Api['MeshLink']) => (link.loss ?? 0) >= LOSSY;

function toneOf({ colours }: Scene, state: JudgedSite['state']): string {
  const tone = TONES[state];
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
  const looks = new Map<string, { path: Path2D; colour: string; width: number; isTcp: boolean; isFaint: boolean }>();
  for (const link of links) {
    const [from, to] = [layout.byName.get(link.from), layout.byName.get(link.to)];
    if (!from || !to) continue;
    const isChosen = link.from === chosen || link.to === chosen;
    const rate = link.sent_per_second + link.received_per_second;
    const colour = isLossy(link) ? colours.warning : isChosen ? colours.accent : colours.edge;
    const width = rate > 2 ** 20 ? 3 : rate > 2 ** 15 || isChosen ? 2 : 1;
    const isTcp = link.path === 'tcp';
    const key = `${colour} ${width} ${isTcp} ${isChosen}`;
    if (!looks.has(key))
      looks.set(key, { path: new Path2D(), colour, width, isTcp, isFaint: !isChosen && !isLossy(link) });
    const [a, b] = [onScreen(view, from), onScreen(view, to)];
    const { path } = looks.get(key)!;
    path.moveTo(a.x, a.y);
    path.lineTo(b.x, b.y);
    if (isChosen || (links.length <= MOST_MEASURED_LINKS && view.scale >= NAMES_FROM)) {
      measured.push([link, { x: (a.x + b.x) / 2, y: (a.y + b.y) / 2 }]);
    }
  }
  for (const { path, colour, width, isTcp, isFaint } of looks.values()) {
    pen.globalAlpha = isFaint ? Math.max(0.15, Math.min(1, 40 / links.length)) : 1;
    pen.strokeStyle = colour;
    pen.lineWidth = width;
    pen.setLineDash(isTcp ? [6, 4] : []);
    pen.stroke(path);
  }
  pen.globalAlpha = 1;
  pen.setLineDash([]);
  return measured;
}

/** A circle for a healthy site, a triangle for a warning, a square for an error, and a dot without news. An authority has a ring. */
function symbol(pen: Pen, scene: Scene, site: JudgedSite, { x, y }: Point, size: number) {
  const tone = TONES[site.state];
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
  pen.fillStyle = toneOf(scene, site.state);
  pen.fill();
}
