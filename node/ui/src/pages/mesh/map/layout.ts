// Places sites on the map: each region is a cluster, and sites of one uplink stand together.
// Links do not pull: sites choose their neighbours at random and keep changing them, so the map would never rest.
import { forceCollide, forceSimulation, forceX, forceY, type Simulation } from 'd3-force';

export interface Point {
  x: number;
  y: number;
}

export interface Member {
  name: string;
  region: string;
  uplink: string;
}

export interface Place extends Member, Point {}

/** The room of one site with its name. */
const RADIUS = 62;
const GOLDEN_ANGLE = Math.PI * (3 - Math.sqrt(5));

/** Packs groups as circles around the origin, stretched to `aspect`, and returns the centre of each. */
function pack(sizes: number[], gap: number, aspect = 1): Point[] {
  const circles = sizes.map(
    (size) => ({ radius: RADIUS * (size > 1 ? 1.15 * Math.sqrt(size) : 1) + gap }) as Point & { radius: number },
  );
  forceSimulation(circles)
    .force('x', forceX().strength(0.03 / aspect))
    .force('y', forceY().strength(0.03))
    .force(
      'apart',
      forceCollide<(typeof circles)[number]>(({ radius }) => radius),
    )
    .stop()
    .tick(sizes.length > 50 ? 30 : 120);
  const { left, top, right, bottom } = bounds(circles);
  const room = 2 * Math.max(...circles.map(({ radius }) => radius));
  const stretch = Math.min(2, Math.max(1, (aspect * (bottom - top + room)) / (right - left + room)));
  return circles.map(({ x, y }) => ({ x: x * stretch, y }));
}

export class Layout {
  readonly places: Place[] = [];
  readonly byName = new Map<string, Place>();
  readonly regions: Place[][];
  readonly uplinks: Place[][] = [];
  #simulation: Simulation<Place, undefined>;

  constructor(members: Member[], aspect: number) {
    const places = members.map((member) => ({ ...member, x: 0, y: 0 })).sort((a, b) => a.name.localeCompare(b.name));
    this.regions = [...Map.groupBy(places, ({ region }) => region).values()];
    const isAlone = this.regions.length === 1;
    const regionCentres = pack(
      this.regions.map(({ length }) => length),
      55,
      aspect,
    );
    const goals = new Map<Place, Point>();

    this.regions.forEach((region, index) => {
      const groups = [...Map.groupBy(region, ({ uplink, name }) => (uplink ? `uplink ${uplink}` : name)).values()];
      const centres = pack(
        groups.map(({ length }) => length),
        0,
        isAlone ? aspect : 1,
      );
      groups.forEach((group, number) => {
        const goal = { x: regionCentres[index].x + centres[number].x, y: regionCentres[index].y + centres[number].y };
        if (group[0].uplink) this.uplinks.push(group);
        group.forEach((place, position) => {
          place.x = goal.x + RADIUS * Math.sqrt(position) * Math.cos(position * GOLDEN_ANGLE);
          place.y = goal.y + RADIUS * Math.sqrt(position) * Math.sin(position * GOLDEN_ANGLE);
          goals.set(place, goal);
          this.places.push(place);
          this.byName.set(place.name, place);
        });
      });
    });

    this.#simulation = forceSimulation(this.places)
      .alphaDecay(0.1)
      .force(
        'x',
        forceX<Place>((place) => goals.get(place)!.x),
      )
      .force(
        'y',
        forceY<Place>((place) => goals.get(place)!.y),
      )
      .force('apart', forceCollide(RADIUS * 0.85))
      .stop();
    // A small map is at rest before its first frame.
    if (places.length <= 100) while (this.step());
  }

  /** Moves the sites a little. False once they rest. */
  step(): boolean {
    if (this.#simulation.alpha() < this.#simulation.alphaMin()) return false;
    this.#simulation.tick();
    return true;
  }

  find({ x, y }: Point, within: number): Place | undefined {
    return this.#simulation.find(x, y, within);
  }
}

export function bounds(places: Point[]) {
  const box = { left: Infinity, top: Infinity, right: -Infinity, bottom: -Infinity };
  for (const { x, y } of places) {
    box.left = Math.min(box.left, x);
    box.right = Math.max(box.right, x);
    box.top = Math.min(box.top, y);
    box.bottom = Math.max(box.bottom, y);
  }
  return box;
}
