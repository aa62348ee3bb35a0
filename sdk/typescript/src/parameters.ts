// Converts a Standard Schema into a task's `parameters`, and its values to and from JSON.
import type { StandardJSONSchemaV1, StandardSchemaV1 } from "@standard-schema/spec";
import { isObject, pick, resolve, sourcesIn, storable, type JsonSchema } from "./schema.js";
import { COMPUTED, zodOptions } from "./zod.js";

/** An object schema that validates values and converts to JSON Schema, such as Zod's `z.object()`. */
export type ParameterSchema<Input = unknown, Output = Input> = StandardSchemaV1<Input, Output> &
  StandardJSONSchemaV1<Input, Output>;

type Values = Record<string, unknown>;
/** Zod adds the expected type, and the issues of each alternative of a union. */
type Issue = StandardSchemaV1.Issue & { expected?: string; errors?: Issue[][] };

/** The stored default of a parameter whose default is computed. The worker replaces it. */
const PLACEHOLDER = { computed: true };
/** The stored default of an optional parameter that may also be `null`. The worker removes it. */
const OMITTED = { omitted: true };
const TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/;

export class TaskParameters {
  /** The `parameters` of the task's definition. */
  readonly declared: Record<string, JsonSchema> | undefined;
  readonly #computed = new Map<string, () => unknown>();
  /** The stored defaults, as JSON, that stand for a missing value. The cluster needs a value for every parameter. */
  readonly #placeholders = new Map<string, string>();

  constructor(
    private readonly task: string,
    private readonly schema: ParameterSchema | undefined,
  ) {
    this.declared = schema && this.#declare(schema);
  }

  has(name: string): boolean {
    return this.declared !== undefined && Object.hasOwn(this.declared, name);
  }

  #declare({ "~standard": standard }: ParameterSchema): Record<string, JsonSchema> {
    const computed: (() => unknown)[] = [];
    const libraryOptions = standard?.vendor === "zod" ? zodOptions(this.task, computed) : undefined;
    const target = "draft-2020-12";
    const root = standard?.jsonSchema?.input({ target, libraryOptions }) ?? {};
    const { type, properties, required } = resolve(root, root);
    if (type !== "object" || !isObject(properties)) {
      const expected = "an object schema with Standard JSON Schema, such as z.object()";
      throw new TypeError(`${this.task}: parameters must be ${expected}`);
    }
    // Zod describes only one end of a `pipe` in each direction.
    const output = libraryOptions && standard.jsonSchema.output({ target, libraryOptions: { unrepresentable: "any" } });
    const pointers = this.#pointers(output ? [root, output] : [root]);

    const declared: Record<string, JsonSchema> = {};
    for (const [name, value] of Object.entries(properties)) {
      const property = resolve(value as JsonSchema, root);
      const sources = pick(property, ["default"]);
      if (pointers.has(name)) sources.from = pointers.get(name);
      const isOptional = !("default" in sources) && !(Array.isArray(required) && required.includes(name));
      const stored = storable(value as JsonSchema, root);
      const compute = computed[Number(property[COMPUTED])];
      if (compute) this.#computed.set(name, compute);
      if (compute || isOptional) {
        const omitted = [stored.type ?? "null"].flat().includes("null") ? OMITTED : null;
        const placeholder = compute ? PLACEHOLDER : omitted;
        this.#placeholders.set(name, JSON.stringify(placeholder));
        const anyOf = [stored, placeholder ? { const: placeholder } : { type: "null" }];
        declared[name] = { ...pick(stored, ["title", "description"]), anyOf, ...sources, default: placeholder };
      } else {
        declared[name] = { ...stored, ...sources };
      }
    }
    return declared;
  }

  /** The `from` of each parameter. The cluster reads no other, so any other is refused. */
  #pointers(roots: JsonSchema[]): Map<string, unknown> {
    const pointers = new Map<string, unknown>();
    for (const { from, path } of roots.flatMap((root) => sourcesIn(root, root))) {
      const place = `${this.task}: ${["parameters", ...path].join(".")}`;
      const [name = "*"] = path;
      if (name === "*" || path.length > 1) throw new TypeError(`${place} cannot have from: give it to one whole parameter`);
      if (pointers.has(name) && pointers.get(name) !== from) throw new TypeError(`${place} has more than one from`);
      pointers.set(name, from);
    }
    return pointers;
  }

  /**
   * Validates values, and returns the input to send: the worker parses it, and a transform must apply only once.
   *
   * Computed defaults are filled in, so that all attempts get the same value. A request that the caller may repeat
   * must stay the same, so it leaves them to the worker.
   */
  async encode(input: unknown, isRepeatable: boolean): Promise<Values | undefined> {
    if (!this.schema || !isObject((input ??= {}))) {
      await this.parse(input);
      return input as Values | undefined;
    }
    const values = { ...(input as Values) };
    for (const [name, compute] of isRepeatable ? [] : this.#computed) {
      if (values[name] === undefined) values[name] = compute();
    }
    const parsed = await this.parse(values);
    // The cluster refuses the unknown fields that the schema strips.
    const isKept = (name: string) => name in (this.declared ?? {}) || (isObject(parsed) && name in parsed);
    return pick(values, Object.keys(values).filter(isKept));
  }

  /** Validates values, and returns the handler's argument. */
  async parse(values: unknown): Promise<unknown> {
    return this.schema ? this.#valueOf(await this.schema["~standard"].validate(values ?? {})) : {};
  }

  async issues(values: Values): Promise<readonly StandardSchemaV1.Issue[]> {
    return (await this.schema?.["~standard"].validate(values))?.issues ?? [];
  }

  /** As `parse`, for values that come from the cluster as JSON. */
  async decode(json: unknown): Promise<unknown> {
    if (!this.schema) return {};
    // A copy, because `ctx.parameters` stays JSON.
    const values = JSON.parse(JSON.stringify(json ?? {})) as Values;
    for (const [name, placeholder] of this.#placeholders) {
      if (JSON.stringify(values[name]) === placeholder) delete values[name];
    }
    for (;;) {
      const result = await this.schema["~standard"].validate(values);
      if (!result.issues || !restoreDates(values, result.issues, [])) return this.#valueOf(result);
    }
  }

  #valueOf(result: StandardSchemaV1.Result<unknown>): unknown {
    if (!result.issues) return result.value;
    const issues = result.issues.map((issue) => `${["parameters", ...pathOf(issue)].join(".")}: ${issue.message}`);
    throw new TypeError(`${this.task}: ${issues.join("; ")}`);
  }
}

export function pathOf({ path = [] }: StandardSchemaV1.Issue): string[] {
  return path.map((part) => String(typeof part === "object" ? part.key : part));
}

/** Converts the strings in whose place the schema expects a `Date`, and returns whether there were any. */
function restoreDates(values: Values, issues: readonly Issue[], prefix: string[]): boolean {
  let hasRestored = false;
  for (const issue of issues) {
    const path = [...prefix, ...pathOf(issue)];
    // Only an alternative that fails for nothing but dates can be the intended one.
    const alternatives = issue.errors?.filter((errors) => errors.every(concernsDates)) ?? [];
    if (alternatives.some((errors) => restoreDates(values, errors, path))) hasRestored = true;
    if (issue.expected?.toLowerCase() !== "date") continue;
    const name = path.pop() ?? "";
    const parent = path.reduce<Values | undefined>((value, key) => value?.[key] as Values | undefined, values);
    const text = parent?.[name];
    if (!parent || typeof text !== "string" || !TIME.test(text)) continue;
    parent[name] = new Date(text);
    hasRestored = true;
  }
  return hasRestored;
}

function concernsDates({ expected, errors = [] }: Issue): boolean {
  return expected === "date" || errors.some((alternative) => alternative.every(concernsDates));
}
