// An app: a set of tasks that share a label, a name prefix and a queue.
import { connectWithDirectPost, resolveConnection, type Client, type ClientOptions } from "./client.js";
import { define, type TaskOptions } from "./definition.js";
import { defineFanIn, type FanInOptions } from "./fan-in.js";
import { chain, Hooks, type EnqueueMiddleware, type ProcessHook, type RunMiddleware } from "./hooks.js";
import type { Cluster } from "./result.js";
import { sync, type SyncOptions, type SyncResult } from "./sync.js";
import { Task } from "./task.js";
import type { DeclaredTask, JobContext } from "./worker/job.js";
import { work, type WorkOptions } from "./worker/work.js";

export interface AppOptions extends ClientOptions {
  /** Receives the warnings of `sync()` and `work()`. Default: `console.warn`. */
  onWarning?: (text: string) => void;
}

/** The key of the state that the `testing` entry point shares. The package does not export it. */
export const INTERNALS = Symbol("internals");

interface Internals {
  tasks: Map<string, DeclaredTask>;
  hooks: Hooks;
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
  readonly #options: ClientOptions;
  readonly #warn: (text: string) => void;
  readonly #hooks = new Hooks();
  readonly #tasks: Internals["tasks"] = new Map();
  readonly [INTERNALS]: Internals = { tasks: this.#tasks, hooks: this.#hooks };
  #connected: Cluster | undefined;

  constructor(name: string, { onWarning, ...options }: AppOptions = {}) {
    requireName("an app", name);
    this.name = name;
    this.#options = options;
    this.#warn = onWarning ?? ((text) => console.warn(`escapement: ${text}`));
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
    handler: (ctx: JobContext, parameters: Output) => Result,
  ): Task<Input, Awaited<Result>> {
    requireName("a task", name);
    const { definition, parameters } = define(this.name, name, options);
    if (typeof handler !== "function") throw new TypeError(`${definition.name}: handler must be a function`);
    const call = parameters.declared
      ? (ctx: JobContext) => parameters.decode(ctx.parameters).then((values) => handler(ctx, values as Output))
      : (ctx: JobContext) => handler(ctx, {} as Output);
    const withMiddleware = (ctx: JobContext) => chain(this.#hooks.run, ctx, () => call(ctx));
    return this.#add({ definition, parameters, handler: withMiddleware, retryOn: options.retryOn, client: () => this.client });
  }

  /**
   * Declares a task that runs `each` for all of its `items`, and then `last` with their results. It holds no slot meanwhile.
   * It also takes the other parameters of both tasks, and its result is that of `last`.
   *
   * @example
   * const album = app.fanIn("album", resize, publish, { item: "photo", results: "urls" });
   * await album.run({ items: [1, 2, 3], title: "Ulm" });
   * @throws TypeError if a task is not this app's, or the parameters do not fit.
   */
  fanIn<Each extends object, Last extends object, Result, Item extends keyof Each & string, Results extends keyof Last & string>(
    name: string,
    each: Task<Each>,
    last: Task<Last, Result>,
    options: FanInOptions<Item, Results>,
  ): Task<{ items: readonly Each[Item][] } & Omit<Each, Item> & Omit<Last, Results>, Result> {
    requireName("a task", name);
    const declarationOf = (task: { name: string }) => {
      const declared = this.#tasks.get(task?.name);
      if (!declared?.handler) throw new TypeError(`${this.name}.${name}: ${task?.name} was not declared by this app's task()`);
      return declared;
    };
    return this.#add(defineFanIn(this.name, name, declarationOf(each), declarationOf(last), options));
  }

  #add<Input extends object, Result>(declared: DeclaredTask): Task<Input, Result> {
    const { definition, parameters } = declared;
    if (this.#tasks.has(definition.name)) throw new TypeError(`${definition.name} is declared twice`);
    this.#tasks.set(definition.name, declared);
    return new Task(() => this.#cluster(), definition, parameters, this.#hooks);
  }

  /**
   * Wraps each call of `run` and `runMany`. The first middleware is outermost.
   *
   * @example app.enqueueMiddleware(({ headers }, next) => { headers.tenant = currentTenant(); return next(); });
   */
  enqueueMiddleware(middleware: EnqueueMiddleware): void {
    this.#hooks.enqueue.push(requireFunction("middleware", middleware));
  }

  /**
   * Wraps each handler. The first middleware is outermost.
   *
   * @example app.runMiddleware((ctx, next) => tenants.run(ctx.headers.tenant, next));
   */
  runMiddleware(middleware: RunMiddleware): void {
    this.#hooks.run.push(requireFunction("middleware", middleware));
  }

  /** Runs in each process that runs jobs, before its first. If it throws, so does `work()`. */
  onProcessStart(hook: ProcessHook): void {
    this.#hooks.processStart.push(requireFunction("hook", hook));
  }

  /** Runs after a process's last job, unless the process is killed. The last hook runs first. */
  onProcessStop(hook: ProcessHook): void {
    this.#hooks.processStop.push(requireFunction("hook", hook));
  }

  /**
   * Creates, updates and prunes this app's tasks, atomically.
   *
   * @throws SyncError if that would drop timers, replace a task that is not this app's, or delete all tasks.
   * @throws ApiError if the cluster rejects a definition.
   */
  async sync(options: SyncOptions = {}): Promise<SyncResult> {
    const definitions = [...this.#tasks.values()].map((task) => task.definition);
    const result = await sync(this.client, this.name, definitions, options);
    for (const warning of result.warnings) this.#warn(warning);
    return result;
  }

  /**
   * Runs this app's executions until SIGTERM, SIGINT or `options.signal`, then lets running jobs finish.
   *
   * @throws ApiError if the cluster refuses this worker, for example because its token expired.
   * @throws WorkerError if all slots hang, or a process of the pool cannot start.
   */
  async work(options: WorkOptions = {}): Promise<void> {
    if (this.#tasks.size === 0) throw new TypeError(`${this.name} has no tasks: declare them before work()`);
    if (this[INTERNALS].substitute) throw new TypeError(`${this.name} uses a TestCluster: call its runDue() instead`);
    await work(resolveConnection(this.#options), { ...this[INTERNALS], queue: this.name, warn: this.#warn }, options);
  }
}

function requireFunction<Value>(name: string, value: Value): Value {
  if (typeof value !== "function") throw new TypeError(`${name} must be a function`);
  return value;
}

/** Without dots, no two apps can produce the same task name. */
function requireName(owner: string, name: string): void {
  if (typeof name === "string" && /^[\w-]{1,100}$/.test(name)) return;
  throw new TypeError(`the name of ${owner} must be 1 to 100 ASCII letters, digits, "-" and "_", got "${name}"`);
}
