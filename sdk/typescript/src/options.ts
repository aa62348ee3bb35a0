// Checks of options, for mistakes that the compiler does not see.

/** The longest delay that `setTimeout` supports. */
const DELAY_MS_MAX = 2 ** 31 - 1;
const UNIT_MS: Record<string, number> = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000, w: 604_800_000 };

/** Takes a duration such as `1h30m`, or milliseconds. */
export function durationMs(name: string, duration: string | number): number {
  if (typeof duration === "number" && duration >= 0) return duration;
  if (typeof duration !== "string" || !/^(\d+(ms|[smhdw]) ?)+$/.test(duration)) {
    throw new RangeError(`${name} must be a duration such as "1h30m", got "${duration}"`);
  }
  const parts = [...duration.matchAll(/(\d+)([a-z]+)/g)];
  return parts.reduce((sum, [, count, unit = ""]) => sum + Number(count) * (UNIT_MS[unit] ?? 0), 0);
}

export function requireInteger(name: string, value: number, min: number, max = DELAY_MS_MAX): void {
  if (Number.isInteger(value) && value >= min && value <= max) return;
  throw new RangeError(`${name} must be an integer from ${min} to ${max}, got ${value}`);
}

/** Takes the rest of a destructured options object. */
export function rejectUnknown(rest: Record<string, never>): void {
  const names = Object.keys(rest);
  if (names.length > 0) throw new TypeError(`unknown option: ${names.join(", ")}`);
}
