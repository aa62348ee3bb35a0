// A map from job numbers, which are mostly consecutive.
//
// A `Map` with this turnover links each of its discarded hash tables to the next. That carries every job into the
// garbage collector's old generation.

const CELLS = 1_024;

export class JobTable<Value extends { readonly job: number }> {
  size = 0;
  readonly #cells = Array.from<Value | undefined>({ length: CELLS });
  /** Older jobs whose cell was taken. */
  readonly #overflow = new Map<number, Value>();

  add(value: Value): void {
    const older = this.#cells[value.job % CELLS];
    if (older) this.#overflow.set(older.job, older);
    this.#cells[value.job % CELLS] = value;
    this.size += 1;
  }

  get(job: number): Value | undefined {
    const value = this.#cells[job % CELLS];
    return value?.job === job ? value : this.#overflow.get(job);
  }

  delete(job: number): void {
    if (this.#cells[job % CELLS]?.job === job) this.#cells[job % CELLS] = undefined;
    else if (!this.#overflow.delete(job)) return;
    this.size -= 1;
  }

  values(): Value[] {
    return [...this.#overflow.values(), ...this.#cells.filter((value) => value !== undefined)];
  }
}
