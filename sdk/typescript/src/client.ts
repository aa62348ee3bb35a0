// The typed client for the whole API.
import { randomUUID } from "node:crypto";
import createFetchClient, { type Client as FetchClient } from "openapi-fetch";
import { ApiError } from "./errors.js";
import type { components, paths } from "./generated/api.js";
import { IDEMPOTENT } from "./generated/idempotent.js";
import { rejectUnknown, requireInteger } from "./options.js";
import { ANY_NODE, Transport, type Timeouts } from "./transport.js";
import { currentJob } from "./worker/capture.js";

/** The API's request and response types, such as `Schemas["Execution"]`. */
export type Schemas = components["schemas"];
export type Client = FetchClient<paths>;

export interface ClientOptions extends Partial<Timeouts> {
  /** Node URLs, as a list or separated by commas. Default: `ESCAPEMENT_ADDRESS`, or `http://127.0.0.1:7070`. */
  address?: string | readonly string[];
  /** A token or an API key. Default: `ESCAPEMENT_TOKEN`. */
  token?: string;
}

export interface Connection extends Timeouts {
  addresses: string[];
  token: string;
}

export function resolveConnection({
  address = process.env.ESCAPEMENT_ADDRESS || "http://127.0.0.1:7070",
  token = process.env.ESCAPEMENT_TOKEN,
  timeoutMs = 15_000,
  retryMs = 30_000,
  ...rest
}: ClientOptions): Connection {
  rejectUnknown(rest);
  requireInteger("timeoutMs", timeoutMs, 1);
  requireInteger("retryMs", retryMs, 0);
  const urls = typeof address === "string" ? address.split(",") : address;
  const addresses = urls.map((url) => url.trim().replace(/\/$/, ""));
  if (addresses.length === 0 || !addresses.every((url) => /^https?:\/\//.test(url) && URL.canParse(url))) {
    throw new TypeError(`address must be one or more http:// or https:// URLs, got "${urls.join(",")}"`);
  }
  if (!token) throw new TypeError("token is required: pass it, or set ESCAPEMENT_TOKEN");
  return { addresses, token: token.trim(), timeoutMs, retryMs };
}

/** Tests pass a transport that needs no cluster. */
export function connect(
  connection: Connection,
  transport: Pick<Transport, "fetch"> = new Transport(connection.addresses),
): Client {
  const client = createFetchClient<paths>({
    baseUrl: ANY_NODE,
    headers: { authorization: `Bearer ${connection.token}` },
    fetch: (request) => transport.fetch(request, connection),
  });
  client.use({
    onRequest({ request: { method, headers }, schemaPath, params }) {
      for (const [name, value] of Object.entries(params.path ?? {})) {
        // URL normalization would turn `DELETE …/timers/..` into the deletion of the task.
        if (["", ".", ".."].includes(String(value ?? ""))) throw new TypeError(`${name} cannot be empty, "." or ".."`);
      }
      if (IDEMPOTENT.has(`${method} ${schemaPath}`) && !headers.has("idempotency-key")) {
        headers.set("idempotency-key", randomUUID());
      }
      const traceparent = currentJob.getStore()?.traceparent;
      if (traceparent && !headers.has("traceparent")) headers.set("traceparent", traceparent);
    },
  });
  return client;
}

/** Posts JSON past the client, which is faster. Returns `undefined` if the client's middleware must see the request. */
export type DirectPost = (path: string, idempotencyKey: string | undefined, body: unknown) => Promise<unknown> | undefined;

export function connectWithDirectPost(connection: Connection): { client: Client; post: DirectPost } {
  const transport = new Transport(connection.addresses);
  const client = connect(connection, transport);
  const { use } = client;
  let hasMiddleware = false;
  client.use = (...middleware) => {
    hasMiddleware = true;
    use(...middleware);
  };
  const post: DirectPost = (path, idempotencyKey, body) => {
    if (hasMiddleware) return undefined;
    const traceparent = currentJob.getStore()?.traceparent;
    const headers = {
      authorization: `Bearer ${connection.token}`,
      "content-type": "application/json",
      "idempotency-key": idempotencyKey ?? randomUUID(),
      ...(traceparent && { traceparent }),
    };
    return transport.post(path, headers, JSON.stringify(body) ?? null, connection);
  };
  return { client, post };
}

/**
 * Creates a client whose calls resolve to `{ data, error, response }`, or reject with `ConnectionError`.
 *
 * @example const status = await unwrap(createClient().GET("/api/cluster/status"));
 * @throws TypeError if there is no token, or an address is not a URL.
 */
export function createClient(options: ClientOptions = {}): Client {
  return connect(resolveConnection(options));
}

interface Reply<Data> {
  data?: Data;
  error?: unknown;
  response: Response;
}

/**
 * Returns the data of a call.
 *
 * @throws ApiError if the status is not 2xx.
 */
export async function unwrap<Data>(call: Promise<Reply<Data>>): Promise<Data> {
  const { data, error, response } = await call;
  if (response.ok) return data as Data;
  const problem = typeof error === "object" && error ? error : { detail: String(error || response.statusText) };
  throw new ApiError(response.status, problem);
}

/**
 * Uploads a file for a task's parameter of `type: file`, and returns the value to give to that parameter.
 *
 * @example const orders = await uploadFile(client, id, await readFile("orders.csv"), "orders.csv");
 * @throws ApiError if the task takes no file, or the file is too large.
 */
export function uploadFile(
  client: Client,
  taskId: string,
  content: Uint8Array,
  filename?: string,
): Promise<Schemas["UploadedFile"]> {
  return unwrap(
    client.POST("/api/scheduled-tasks/{id}/files", {
      params: { path: { id: taskId }, query: filename === undefined ? {} : { filename } },
      headers: { "content-type": "application/octet-stream" },
      // The description can only call the bytes a string.
      body: "",
      bodySerializer: () => content,
    }),
  );
}

/**
 * Yields the items of all pages of a list.
 *
 * @example paginate((cursor) => client.GET("/api/executions", { params: { query: { cursor } } }))
 * @throws ApiError if a page is rejected.
 */
export async function* paginate<Item>(
  getPage: (cursor: string | undefined) => Promise<Reply<{ items: Item[]; next_cursor?: string | null }>>,
): AsyncGenerator<Item> {
  let cursor: string | undefined;
  do {
    const page = await unwrap(getPage(cursor));
    yield* page.items;
    cursor = page.next_cursor ?? undefined;
  } while (cursor);
}
