// The operations of the node's OpenAPI document.
import { api, body } from '@/api/client';
import { resource } from '@/frame/resource.svelte';

interface Schema {
  $ref?: string;
  type?: string | string[];
  description?: string;
  required?: string[];
  properties?: Record<string, Schema>;
}

export interface Operation {
  id: string;
  method: string;
  path: string;
  summary: string;
  parameters: { name: string; in: string; required?: boolean; description?: string }[];
  /** The schema of its body, if it takes one. */
  body?: Schema;
}

interface Description {
  paths: Record<
    string,
    Record<
      string,
      Pick<Operation, 'summary'> & {
        operationId: string;
        parameters?: Operation['parameters'];
        requestBody?: { content: Record<string, { schema: Schema }> };
      }
    >
  >;
  components: { schemas: Record<string, Schema> };
}

async function load(): Promise<Operation[]> {
  const { paths, components } = (await body(api.GET('/mesh/openapi.json'))) as Description;
  const resolve = (schema?: Schema) => (schema?.$ref ? components.schemas[schema.$ref.split('/').pop()!] : schema);
  return Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, { operationId, summary, parameters = [], requestBody }]) => ({
      id: operationId,
      method: method.toUpperCase(),
      path,
      summary,
      parameters: parameters.filter((parameter) => ['path', 'query'].includes(parameter.in)),
      body: resolve(requestBody?.content['application/json']?.schema),
    })),
  );
}

export const watchOperations = () => resource(load, { immutable: true });

/** A body to start from: the required fields, empty. */
export function skeleton({ required = [], properties = {} }: Schema): string {
  const empty: Record<string, unknown> = { integer: 0, boolean: false, array: [], object: {} };
  return JSON.stringify(
    Object.fromEntries(required.map((name) => [name, empty[`${properties[name]?.type}`] ?? ''])),
    null,
    2,
  );
}
