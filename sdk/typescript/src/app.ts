// An app: a set of tasks that share a label, a name prefix and a queue.
import { connectWithDirectPost, resolveConnection, type Client, type ClientOptions } from "./client.js";
import { define, type TaskOptions } from "./definition.js";
import type { TaskParameters } from "./parameters.js";
import type { Cluster } from "./result.js";
import { sync, type SyncOptions, type SyncResult } from "./sync.js";
import { Task } from "./task.js";
import type { Context, Handler } from "./worker/job.js";
import { work, type WorkOptions } from "./worker/work.js";

export type AppOptions = ClientOptions;

/** The key of the state that the `testing` entry point shares. The package does not export it. */
export const INTERNALS = Symbol("internals");

interface Internals {
  tasks: Map<string, { definition: Task["definition"]; parameters: TaskParameters; handler: Handler }>;
  /** Replaces the real cluster in tests. */
  substitute?: Cluster;
}

/**
 * Declares tasks, deploys them with `sync()`, and runs them with `work()`.
 *
 * @example
 * const app = new App("shop");
 * const remind = app.task("remind", { parameters: z.object({ order: z.int() }) }, (ctx, { order }) => mail(order));
 */
export class App {
  readonly name: string;
  readonly #options: AppOptions;
  readonly #tasks: Internals["tasks"] = new Map();
  readonly [INTERNALS]: Internals = { tasks: this.#tasks };
  #connected: Cluster | undefined;

  constructor(name: string, options: AppOptions = {}) {
    requireName("an app", name);
    this.name = name;
    this.#options = options;
  }

  /** The client for the whole API. It is created on first use, so declaring tasks needs no token. */
  get client(): Client {
    return this.#cluster().client;
  }

  #cluster(): Cluster {
    const { substitute } = this[INTERNALS];
    if (substitute) return substitute;
    if (!this.#connected) {
      const connection = resolveConnection(this.#options);
      this.#connected = { ...connectWithDirectPost(connection), timeoutMs: connection.timeoutMs };
    }
    return this.#connected;
  }

  /**
   * Declares the task `APP.NAME`. The handler's return value becomes the execution's result.
   *
   * @throws TypeError if the name is invalid or taken, or the options contradict each other.
   */
  task<Input extends object = Record<string, never>, Output = Input, Result = unknown>(
    name: string,
    options: TaskOptions<Input, Output>,
    handler: (ctx: Context, parameters: Output) => Result,
  ): Task<Input, Awaited<Result>> {
    requireName("a task", name);
    const { definition, parameters } = define(this.name, name, options);
    if (typeof handler !== "function") throw new TypeError(`${definition.name}: handler must be a function`);
    if (this.#tasks.has(definition.name)) throw new TypeError(`${definition.name} is declared twice`);
    this.#tasks.set(definition.name, {
      definition,
      parameters,
      handler: async (ctx, values) => handler(ctx, (await parameters.decode(values)) as Output),
    });
    return new Task(() => this.#cluster(), definition, parameters);
  }

  /**
   * Creates, updates and prunes this app's tasks, atomically.
   *
   * @throws SyncError if that would drop timers, replace a task that is not this app's, or delete all tasks.
   * @throws ApiError if the cluster rejects a definition.
   */
  async sync(options: SyncOptions = {}): Promise<SyncResult> {
    const definitions = [...this.#tasks.values()].map((task) => task.definition);
    return sync(this.client, this.name, definitions, options);
  }

  /**
   * Runs this app's executions until SIGTERM, SIGINT or `options.signal`, then lets running jobs finish.
   *
   * @throws ApiError if the cluster refuses this worker, for example because its token expired.
   */
  async work(options: WorkOptions = {}): Promise<void> {
    if (this.#tasks.size === 0) throw new TypeError(`${this.name} has no tasks: declare them before work()`);
    if (this[INTERNALS].substitute) throw new TypeError(`${this.name} uses a TestCluster: call its runDue() instead`);
    await work(resolveConnection(this.#options), this.name, this.#tasks, options);
  }
}

/** Without dots, no two apps can produce the same task name. */
function requireName(owner: string, name: string): void {
  if (typeof name === "string" && /^[\w-]{1,100}$/.test(name)) return;
  throw new TypeError(`the name of ${owner} must be 1 to 100 ASCII letters, digits, "-" and "_", got "${name}"`);
}
