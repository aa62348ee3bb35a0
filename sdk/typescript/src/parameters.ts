// Converts a Standard Schema into a task's `parameters`, and validates values against it.
import type { StandardJSONSchemaV1, StandardSchemaV1 } from "@standard-schema/spec";

/** An object schema that validates values and converts to JSON Schema, such as Zod's `z.object()`. */
export type ParameterSchema<Input = unknown, Output = Input> = StandardSchemaV1<Input, Output> &
  StandardJSONSchemaV1<Input, Output>;

type JsonSchema = Record<string, unknown>;

const PATTERN_BYTES_MAX = 256;
const LOOKAROUND_OR_BACKREFERENCE = /\(\?<?[=!]|\\[1-9k]/;
const FORMATS = "date time date-time duration email hostname ipv4 ipv6 uri uri-reference uuid json-pointer".split(" ");
const SUBSCHEMAS = ["items", "prefixItems", "additionalProperties", "propertyNames", "anyOf", "oneOf", "allOf"];

export function declareParameters(task: string, schema: ParameterSchema): Record<string, JsonSchema> {
  const root = schema["~standard"]?.jsonSchema?.input({ target: "draft-2020-12" });
  if (root?.type !== "object" || !root.properties) {
    throw new TypeError(`${task}: parameters must be an object schema with Standard JSON Schema, such as z.object()`);
  }
  const properties = structuredClone(root.properties) as Record<string, JsonSchema>;
  for (const [name, property] of Object.entries(properties)) {
    const isRequired = Array.isArray(root.required) && root.required.includes(name);
    if (!isRequired && !("default" in property || "from" in property)) {
      throw new TypeError(`${task}: the optional parameter ${name} needs a default, which may be null`);
    }
    removeUnsupportedChecks(property);
  }
  return properties;
}

/** The cluster rejects some formats and patterns that libraries emit. `parseParameters` still enforces them. */
function removeUnsupportedChecks(value: unknown): void {
  if (typeof value !== "object" || value === null) return;
  const schema = value as JsonSchema;
  const pattern = String(schema.pattern ?? "");
  if (Buffer.byteLength(pattern) > PATTERN_BYTES_MAX || LOOKAROUND_OR_BACKREFERENCE.test(pattern)) {
    delete schema.pattern;
  }
  if (!FORMATS.includes(String(schema.format))) delete schema.format;
  delete schema.contentEncoding;
  const children = [...Object.values(schema.properties ?? {}), ...SUBSCHEMAS.flatMap((keyword) => schema[keyword])];
  children.forEach(removeUnsupportedChecks);
}

export async function parseParameters(task: string, schema: ParameterSchema | undefined, values: unknown) {
  if (!schema) return {};
  const result = await schema["~standard"].validate(values ?? {});
  if (!result.issues) return result.value;
  const issues = result.issues.map(({ path = [], message }) => {
    const keys = path.map((part) => String(typeof part === "object" ? part.key : part));
    return `${["parameters", ...keys].join(".")}: ${message}`;
  });
  throw new TypeError(`${task}: ${issues.join("; ")}`);
}
