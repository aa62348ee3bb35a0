// Adds to Zod's JSON Schema what it omits: conversions, flags of patterns, dates and computed defaults.
import { isDeepStrictEqual } from "node:util";
import { ANY_STRING, CONVERTS, type JsonSchema } from "./schema.js";

/** Marks a schema with the index of its computed default. */
export const COMPUTED = "x-escapement-computed";

const NOT_JSON = ["bigint", "symbol", "map", "set", "function", "nan", "undefined", "void", "custom"];
const CLOCK_TOLERANCE_MS = 1_000;

/** The parts of `_zod.def`, Zod's interface for libraries, that are read here. */
interface Definition {
  type: string;
  coerce?: boolean;
  check?: string;
  pattern?: RegExp;
  checks?: Internals[];
  in?: Internals;
  defaultValue?: unknown;
}

interface Internals {
  _zod: { def: Definition };
}

/** The `libraryOptions` of a conversion. It appends the computed defaults that it finds to `computed`. */
export function zodOptions(task: string, computed: (() => unknown)[]): Record<string, unknown> {
  const override = ({ zodSchema, jsonSchema }: { zodSchema: Internals; jsonSchema: JsonSchema }) => {
    const { def } = zodSchema["_zod"];
    if (NOT_JSON.includes(def.type)) throw new TypeError(`${task}: a parameter of the type ${def.type} is not JSON`);
    if (def.coerce || def.type === "catch" || def.in?.["_zod"].def.type === "transform") jsonSchema[CONVERTS] = true;
    if (def.type === "date") jsonSchema.type = "string";
    const checks = [def, ...(def.checks ?? []).map((check) => check["_zod"].def)];
    if (checks.some(({ check }) => check === "overwrite")) {
      jsonSchema[def.type === "string" ? ANY_STRING : CONVERTS] = true;
    }
    if (checks.some(({ pattern }) => pattern?.flags)) jsonSchema[ANY_STRING] = true;
    if ("defaultValue" in def && isComputed(() => def.defaultValue)) {
      jsonSchema[COMPUTED] = computed.push(() => def.defaultValue) - 1;
    }
  };
  return { unrepresentable: "any", override };
}

/** Zod hides whether a default is a function. One counts as computed if it varies, or reads the clock. */
function isComputed(read: () => unknown): boolean {
  const RealDate = Date;
  let hasReadClock = false;
  // Comparing two values would miss a default such as today's date.
  globalThis.Date = new Proxy(RealDate, {
    construct(target, values) {
      hasReadClock ||= values.length === 0;
      return Reflect.construct(target, values);
    },
    get(target, name) {
      hasReadClock ||= name === "now";
      return Reflect.get(target, name);
    },
  });
  try {
    const first = read();
    // `.default(Date.now)` does not go through the proxy.
    const isNow = typeof first === "number" && Math.abs(first - RealDate.now()) < CLOCK_TOLERANCE_MS;
    return hasReadClock || isNow || !isDeepStrictEqual(first, read());
  } finally {
    globalThis.Date = RealDate;
  }
}
