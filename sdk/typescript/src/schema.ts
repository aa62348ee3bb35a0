// Reduces the JSON Schema that a library emits to one that the cluster can store.
//
// Invariant: the result accepts every value that the application's schema accepts. A keyword is dropped unless it
// certainly means the same to both, which is safe because the SDK validates with the application's schema too.

export type JsonSchema = Record<string, unknown>;

/** Marks a schema whose library converts values before it checks them, so that no keyword describes the input. */
export const CONVERTS = "x-escapement-converts";
/** Marks a string schema of which only the type describes the input. */
export const ANY_STRING = "x-escapement-any-string";

// The cluster's limits for one parameter, less the room that a computed default needs.
const DEPTH_MAX = 7;
const SUBSCHEMAS_MAX = 62;
const SCHEMA_BYTES_MAX = 15 * 1024;
const PATTERN_BYTES_MAX = 256;

const ANNOTATIONS = ["title", "description", "examples"];
const EXACT = [
  ..."type enum const maxLength minimum maximum exclusiveMinimum exclusiveMaximum".split(" "),
  ..."minItems maxItems uniqueItems minProperties maxProperties".split(" "),
];
/** Libraries accept more than the cluster does for the other formats, such as a space in a URL. */
const FORMATS = ["date", "uuid", "ipv4"];
/** ASCII literals, positive classes, groups and small counts. `.` and `[^…]` count UTF-16 units only in JavaScript. */
const PORTABLE_PATTERN =
  /^(?:[\w ^$|)*+?@:,=#%!<>'"/-]|\((?:\?:|(?!\?))|\\[dw.\\/^$|()[\]{}*+?-]|\{\d\d?(?:,\d{0,2})?\}|\[(?:\w-\w|[\w .@:+/]|\\[dw.-])+-?\])*$/;

export function isObject(value: unknown): value is JsonSchema {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Follows `$ref` within `root`. A recursive or foreign reference accepts anything. */
export function resolve(schema: JsonSchema, root: JsonSchema, visited = new Set<unknown>()): JsonSchema {
  const { $ref, ...own } = schema;
  if (typeof $ref !== "string" || !$ref.startsWith("#") || visited.has($ref)) return own;
  visited.add($ref);
  let target: unknown = root;
  for (const part of $ref.split("/").slice(1)) {
    target = isObject(target) ? target[part.replaceAll("~1", "/").replaceAll("~0", "~")] : undefined;
  }
  return isObject(target) ? { ...resolve(target, root, visited), ...own } : own;
}

/** A `from` in a schema, with the property names on the way to it. `*` stands for any element. */
export interface Source {
  from: unknown;
  path: string[];
}

/** Finds every `from`, outer ones first. An alternative of a union has the path of the union. */
export function sourcesIn(value: unknown, root: JsonSchema, path: string[] = [], ancestors = new Set<unknown>()): Source[] {
  if (!isObject(value)) return [];
  // Inside a parameter each reference is followed once, because recursive schemas have very many paths.
  const visited = path.length > 1 ? ancestors : new Set(ancestors);
  const schema = resolve(value, root, visited);
  const within = (children: unknown[], ...name: string[]) =>
    children.flat().flatMap((child) => sourcesIn(child, root, [...path, ...name], visited));
  const properties = Object.entries(isObject(schema.properties) ? schema.properties : {});
  return [
    ...("from" in schema ? [{ from: schema.from, path }] : []),
    ...within([schema.anyOf, schema.oneOf, schema.allOf]),
    ...within([schema.items, schema.prefixItems, schema.additionalProperties], "*"),
    ...properties.flatMap(([name, child]) => within([child], name)),
  ];
}

/** Returns as many levels of a parameter's schema as the cluster's limits allow. */
export function storable(parameter: JsonSchema, root: JsonSchema): JsonSchema {
  let count = 0;

  function reduce(value: unknown, depth: number, ancestors: Set<unknown>): JsonSchema {
    if (++count > SUBSCHEMAS_MAX || !isObject(value)) return {};
    const visited = new Set(ancestors);
    const schema = resolve(value, root, visited);
    if (schema[CONVERTS]) return pick(schema, ANNOTATIONS);
    if (schema[ANY_STRING]) return pick(schema, [...ANNOTATIONS, "type"]);
    const reduced = ownKeywords(schema);
    if (depth === 0) return reduced;

    const child = (subschema: unknown) => (subschema === false ? (count++, false) : reduce(subschema, depth - 1, visited));
    // Reduced alternatives can overlap, which `oneOf` would refuse.
    const alternatives = schema.anyOf ?? schema.oneOf;
    if (Array.isArray(alternatives)) reduced.anyOf = alternatives.map(child);
    if (Array.isArray(schema.prefixItems)) reduced.prefixItems = schema.prefixItems.map(child);
    if ("items" in schema) reduced.items = child(schema.items);
    if ("additionalProperties" in schema && !schema.patternProperties) {
      reduced.additionalProperties = child(schema.additionalProperties);
    }
    if (isObject(schema.properties)) {
      const properties = Object.entries(schema.properties).map(([name, field]) => [name, child(field)] as const);
      reduced.properties = Object.fromEntries(properties);
      // A field that accepts anything may accept `undefined`, which JSON omits.
      const typed = properties.filter(([, field]) => field && ("type" in field || "anyOf" in field));
      const required = [schema.required].flat().filter((name) => typed.some(([other]) => other === name));
      if (required.length > 0) reduced.required = required;
    }
    return reduced;
  }

  for (let depth = DEPTH_MAX; depth >= 0; depth--) {
    count = 0;
    const reduced = reduce(parameter, depth, new Set());
    if (count <= SUBSCHEMAS_MAX && Buffer.byteLength(JSON.stringify(reduced)) <= SCHEMA_BYTES_MAX) return reduced;
  }
  return {};
}

function ownKeywords(schema: JsonSchema): JsonSchema {
  const reduced = pick(schema, [...ANNOTATIONS, ...EXACT]);
  const { format, pattern, minLength, multipleOf } = schema;
  if (FORMATS.includes(String(format))) reduced.format = format;
  if (typeof pattern === "string" && pattern.length <= PATTERN_BYTES_MAX && PORTABLE_PATTERN.test(pattern)) {
    reduced.pattern = pattern;
  }
  // A character that the cluster counts once can have the length 2 in JavaScript.
  if (typeof minLength === "number") reduced.minLength = Math.ceil(minLength / 2);
  // Libraries tolerate rounding errors in fractions.
  if (Number.isInteger(multipleOf)) reduced.multipleOf = multipleOf;
  return reduced;
}

export function pick(schema: JsonSchema, keywords: string[]): JsonSchema {
  return Object.fromEntries(Object.entries(schema).filter(([keyword]) => keywords.includes(keyword)));
}
