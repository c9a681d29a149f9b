// The parameters of jobs, as people read them.
import type { Api } from '@/api/client';
import common from '@text/frame';

export type JobParameters = Api['JobSchedule']['parameters'];

/** An empty field and a switch that is off mean the same as an absent parameter. */
export const isGiven = (value: unknown) => value != null && value !== false && String(value).trim() !== '';

/** The label and value of each given parameter. Imports and sites of version 0.6 have no fields, so their names stand in. */
export function describeParameters(parameters: JobParameters, fields: Api['JobField'][] | null | undefined) {
  const labelled = fields ?? Object.keys(parameters).map((name) => ({ name, label: name.replaceAll('_', ' ') }));
  return labelled.flatMap(({ name, label }) => {
    const value = parameters[name];
    if (!isGiven(value) || typeof value === 'object') return [];
    return { name, label, text: value === true ? common.yes : String(value) };
  });
}
