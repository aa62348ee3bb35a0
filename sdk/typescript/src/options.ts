// Checks of options, for mistakes that the compiler does not see.

/** The longest delay that `setTimeout` supports. */
const DELAY_MS_MAX = 2 ** 31 - 1;

export function requireInteger(name: string, value: number, min: number, max = DELAY_MS_MAX): void {
  if (Number.isInteger(value) && value >= min && value <= max) return;
  throw new RangeError(`${name} must be an integer from ${min} to ${max}, got ${value}`);
}

/** Takes the rest of a destructured options object. */
export function rejectUnknown(rest: Record<string, never>): void {
  const names = Object.keys(rest);
  if (names.length > 0) throw new TypeError(`unknown option: ${names.join(", ")}`);
}
