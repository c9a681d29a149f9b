// What the configuration of an image says: its settings, and the steps that built it.
import type { Api } from '@/api/client';
import { dateTime, instant } from '@/frame/format';
import words from '@text/images';
import { fields, isFields, list, objects, parse, text } from './json';

const t = words.settings;
const MOST_ENTRIES = 500;

export interface Step {
  command: string;
  created: string;
  layer?: Api['ImageLayer'];
}

export type BuiltLayer = Api['ImageLayer'] & { step: string };

/** Values by the names that are shown. Undefined if the configuration can't be read. */
export function settingsOf({ config }: Api['ImageContents']): Map<string, string> | undefined {
  const top = parse(config?.text);
  if (!isFields(top)) return undefined;
  const run = fields(top.config);
  const command = (value: unknown) => (list(value).length ? JSON.stringify(list(value).map((word) => text(word))) : '');
  const keys = (value: unknown) => Object.keys(fields(value)).join(', ');
  // Reproducible builds write the year 1 or 1970.
  const built = instant(text(top.created));
  const named = [
    [
      t.platform,
      [top.os, top.architecture, top.variant]
        .map((part) => text(part))
        .filter(Boolean)
        .join('/'),
    ],
    [t.created, built && dateTime(built)],
    [t.author, top.author],
    [t.Entrypoint, command(run.Entrypoint)],
    [t.Cmd, command(run.Cmd)],
    [t.User, run.User],
    [t.WorkingDir, run.WorkingDir],
    [t.ExposedPorts, keys(run.ExposedPorts)],
    [t.Volumes, keys(run.Volumes)],
    [t.StopSignal, run.StopSignal],
    [t.Healthcheck, command(fields(run.Healthcheck).Test)],
  ].filter(([, value]) => text(value));
  const variables = list(run.Env).flatMap((line) => {
    const [name, ...value] = text(line).split('=');
    return name ? [[t.variable(name), value.join('=')]] : [];
  });
  const labels = Object.entries(fields(run.Labels)).map(([name, value]) => [t.label(name), value]);
  const all = [...named, ...variables.slice(0, MOST_ENTRIES), ...labels.slice(0, MOST_ENTRIES)];
  return new Map(all.map(([name, value]) => [text(name, 200), text(value)]));
}

/** Steps get their layers only if the numbers of both agree. Otherwise any pairing would be a guess. */
export function stepsOf({ config, layers }: Api['ImageContents']): Step[] {
  const history = objects(fields(parse(config?.text)).history);
  const fits = history.filter((step) => step.empty_layer !== true).length === layers.length;
  let next = 0;
  return history.map((step) => ({
    command: text(step.created_by || step.comment).replace(/^\/bin\/sh -c #\(nop\) +| # buildkit$/g, ''),
    created: text(step.created),
    layer: fits && step.empty_layer !== true ? layers[next++] : undefined,
  }));
}

/** The layers, each with the step that built it or else the name of its file. */
export function layersOf(contents: Api['ImageContents']): BuiltLayer[] {
  const steps = stepsOf(contents).filter((step) => step.layer);
  return contents.layers.map((layer, index) => ({
    ...layer,
    step: steps[index]?.command || text(layer.annotations['org.opencontainers.image.title']),
  }));
}
