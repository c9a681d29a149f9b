// Permissions as words such as `repository:pull`, and the plain presets of robots.
import { api, body, type Api } from '@/api/client';
import a from '@text/access';
import t from '@text/robots';

export const wordOf = ({ resource, action }: Api['Access']) => `${resource}:${action}`;

export function pairOf(word: string): Api['PermissionPair'] {
  const [resource, action] = word.split(':');
  return { resource, action };
}

/** The permissions of robots and roles. The node lists only the permissions that Harbor has too. */
export async function loadVocabulary() {
  const { project, system } = await body(api.GET('/permissions'));
  return { project: [...project.map(wordOf), 'release:create'], system: [...system.map(wordOf), 'fleet:read'] };
}

/** Each resource with its actions, by the alphabet but with repositories first. */
export function byResource(words: string[]): [resource: string, actions: string[]][] {
  const groups = new Map<string, string[]>();
  for (const { resource, action } of [...new Set(words)].sort().map(pairOf)) {
    groups.set(resource, [...(groups.get(resource) ?? []), action]);
  }
  return [...groups].sort(([x], [y]) => +(y === 'repository') - +(x === 'repository') || x.localeCompare(y));
}

export const roleName = (name: string) => a.roles.known.get(name)?.name ?? name;
export const roleText = (role: Api['Role']) => a.roles.known.get(role.name)?.text ?? role.description;

export const PRESETS = {
  pull: ['repository:pull'],
  push: ['repository:pull', 'repository:push'],
  delete: ['repository:pull', 'repository:push', 'artifact:delete'],
};
export type Preset = keyof typeof PRESETS;
export const PRESET_NAMES = Object.keys(PRESETS) as Preset[];

export function presetOf(held: string[]): Preset | undefined {
  const matches = (preset: Preset) => PRESETS.delete.every((w) => held.includes(w) === PRESETS[preset].includes(w));
  return PRESET_NAMES.find(matches);
}

/** A preset decides about pull, push and delete. All other permissions stay. */
export function withPreset(held: string[], preset: Preset): string[] {
  return [...held.filter((word) => !PRESETS.delete.includes(word)), ...PRESETS[preset]];
}

export function summary(held: string[]): string {
  const preset = presetOf(held);
  if (!preset) return a.roles.count(held.length);
  const more = held.length - PRESETS[preset].length;
  return more ? t.andMore(t.presets[preset], more) : t.presets[preset];
}

export const SYSTEM = '/';
export const EVERYWHERE = '*';

/** What a robot may do in a project, in all projects, or over the system. */
export interface Place {
  namespace: string;
  held: string[];
}

export const placeName = (namespace: string) =>
  namespace === SYSTEM ? t.system : namespace === EVERYWHERE ? t.everywhere : namespace;

export function placesOf(robot: Api['Robot']): Place[] {
  return robot.permissions.map((one) => ({ namespace: one.namespace ?? SYSTEM, held: (one.access ?? []).map(wordOf) }));
}

export function permissionsOf(places: Place[]): Api['RobotPermission'][] {
  return places
    .filter(({ held }) => held.length)
    .map(({ namespace, held }) => ({
      kind: namespace === SYSTEM ? 'system' : 'project',
      namespace,
      access: held.map(pairOf),
    }));
}
