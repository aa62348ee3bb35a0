// Finds fields inside arguments that this worker would drop. A lease names only the arguments themselves.
import { unwrap, type Client } from "../client.js";
import { isObject, type JsonSchema } from "../schema.js";

/** The paths of the fields in `values` that the schemas of `parameters` declare, and of the others. */
export function fieldsOf(parameters: unknown, values: unknown): { declared: string[]; unknown: string[] } {
  const declared: string[] = [];
  const unknown: string[] = [];

  function visit(schemas: unknown[], value: unknown, prefix: string): void {
    const options = typeof value === "object" ? schemas.flatMap(alternatives) : [];
    if (!value || options.length === 0) return;
    const isRecord = isObject(value) && options.some((option) => option.properties);
    for (const [key, item] of Object.entries(value)) {
      const matches = options.map((option) =>
        Array.isArray(value) ? (own(option.prefixItems, key) ?? option.items) : (own(option.properties, key) ?? option.additionalProperties),
      );
      if (isRecord) (matches.some(Boolean) ? declared : unknown).push(prefix + key);
      visit(matches, item, `${prefix}${key}.`);
    }
  }

  visit([{ properties: parameters }], values, "");
  return { declared, unknown };
}

/** The paths that the task's current definition declares. A cached definition would miss a deployment. */
export async function currentFields(client: Client, name: string, values: unknown): Promise<Set<string>> {
  const read = client.GET("/api/scheduled-tasks/by-name/{name}", { params: { path: { name }, query: { consistency: "linearizable" } } });
  if ([403, 404].includes((await read).response.status)) return new Set();
  return new Set(fieldsOf((await unwrap(read)).parameters, values).declared);
}

function alternatives(schema: unknown): JsonSchema[] {
  return isObject(schema) ? [schema, ...[schema.anyOf].flat().flatMap(alternatives)] : [];
}

function own(members: unknown, key: string): unknown {
  return Object.getOwnPropertyDescriptor(members ?? {}, key)?.value;
}
