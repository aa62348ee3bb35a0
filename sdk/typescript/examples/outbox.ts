// Starts a job if and only if a PostgreSQL transaction commits.
//
// `enqueue` writes a row in the application's transaction. `relay` sends the committed rows with their ids as idempotency
// keys. The cluster remembers a key for an hour, so a row that was first sent longer ago is looked up before it is sent again.
import { ApiError, unwrap, type Client, type Task } from "@escapement/sdk";
import type { ClientBase, Pool } from "pg";

export const TABLE = `
  CREATE TABLE outbox (
    id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
    task text NOT NULL,
    parameters json NOT NULL,
    state text NOT NULL DEFAULT 'pending' CHECK (state IN ('pending', 'refused', 'unknown')),
    error text,
    first_sent_at timestamptz,
    next_try_at timestamptz NOT NULL DEFAULT now()
  );
  CREATE INDEX ON outbox (next_try_at) WHERE state = 'pending'`;

// This commits before the row is sent, so a relay that dies leaves a trace. Other relays pass the row over for a minute.
const CLAIM = `
  UPDATE outbox SET first_sent_at = coalesce(first_sent_at, now()), next_try_at = now() + interval '1 minute'
  WHERE id = (
    SELECT id FROM outbox WHERE state = 'pending' AND next_try_at <= now() ORDER BY next_try_at LIMIT 1 FOR UPDATE SKIP LOCKED
  )
  RETURNING id, task, parameters, first_sent_at, first_sent_at < now() - interval '50 minutes' AS needs_lookup`;

const CLOCK_TOLERANCE_MS = 300_000;
const REFUSAL_STATUSES = [400, 403, 404, 409, 413, 422];

interface Row {
  id: string;
  task: string;
  parameters: Record<string, unknown>;
  first_sent_at: Date;
  needs_lookup: boolean;
}

/** Why a row stays in the table. To start its job after all, enqueue it again. */
interface Problem {
  state: "refused" | "unknown";
  error: string;
}

/** Call it between BEGIN and COMMIT. */
export async function enqueue<Input extends object>(db: ClientBase, task: Task<Input>, parameters: NoInfer<Input>): Promise<void> {
  await db.query("INSERT INTO outbox (task, parameters) VALUES ($1, $2)", [task.name, JSON.stringify(parameters)]);
}

/**
 * Sends the pending rows, and returns those that need attention. Call it after a commit, and every few seconds, in any
 * number of processes. It throws while the cluster is unavailable, and a later call continues.
 */
export async function relay(db: Pool, client: Client): Promise<(Problem & { id: string })[]> {
  const problems = [];
  for (;;) {
    const [row] = (await db.query<Row>(CLAIM)).rows;
    if (!row) return problems;

    const earlier = row.needs_lookup ? await lookUp(client, row) : "absent";
    const outcome = earlier === "absent" ? await send(client, row) : earlier;
    if (outcome === "started") {
      await db.query("DELETE FROM outbox WHERE id = $1", [row.id]);
    } else {
      await db.query("UPDATE outbox SET state = $2, error = $3 WHERE id = $1", [row.id, outcome.state, outcome.error]);
      problems.push({ id: row.id, ...outcome });
    }
  }
}

async function send(client: Client, { id, task, parameters }: Row): Promise<"started" | Problem> {
  const params = { path: { name: task }, header: { "Idempotency-Key": id } };
  try {
    return outcomeOf(await unwrap(client.POST("/api/scheduled-tasks/by-name/{name}/run", { params, body: { parameters } })));
  } catch (error) {
    if (error instanceof ApiError && REFUSAL_STATUSES.includes(error.status)) return { state: "refused", error: error.message };
    throw error;
  }
}

async function lookUp(client: Client, row: Row): Promise<"started" | "absent" | Problem> {
  const from = new Date(row.first_sent_at.getTime() - CLOCK_TOLERANCE_MS).toISOString();
  for (let cursor: string | undefined; ; ) {
    const call = client.GET("/api/starts", { params: { query: { idempotency_key: row.id, from, cursor } } });
    const { status } = (await call).response;
    if (REFUSAL_STATUSES.includes(status)) return { state: "unknown", error: `the node refused the look-up with ${status}` };

    const { execution_id: id, certain, next_cursor } = await unwrap(call);
    if (id) {
      const read = client.GET("/api/executions/{id}", { params: { path: { id } } });
      // The event log outlives the history of executions.
      return (await read).response.status === 404 ? "started" : outcomeOf(await unwrap(read));
    }
    if (!next_cursor) return certain ? "absent" : { state: "unknown", error: "the events of that time were pruned" };
    cursor = next_cursor;
  }
}

function outcomeOf({ status, reason }: { status: string; reason?: string | null }): "started" | Problem {
  return status === "skipped" ? { state: "refused", error: `skipped: ${reason}` } : "started";
}
