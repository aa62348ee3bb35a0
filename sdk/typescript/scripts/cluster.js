// Runs ESCAPEMENT_BINARY as a cluster on loopback, for the generator and the tests.
import { execFileSync, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

const START_TIMEOUT_MS = 60_000;

/** @param {number} count */
async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => /** @type {import("node:net").AddressInfo} */ (server.address()).port);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return ports;
}

/** @param {number} size */
async function launch(size) {
  const binary = process.env.ESCAPEMENT_BINARY;
  if (!binary) throw new Error("ESCAPEMENT_BINARY is not set");
  const directory = mkdtempSync(join(tmpdir(), "escapement-sdk-"));
  const config = join(directory, "cluster.toml");
  const key = join(directory, "jwt.key");
  writeFileSync(key, randomUUID(), { mode: 0o600 });
  const mint = ["token", "mint", "--key-file", key, "--subject", "ada", "--tenant", "acme", "--role", "admin"];
  const token = execFileSync(binary, mint, { encoding: "utf8" }).trim();

  const ports = await freePorts(2 * size);
  const members = ports.slice(0, size).map((port, index) => ({ id: index + 1, port, peer: ports[size + index] }));
  const sections = [
    `[cluster]\nname = "sdk"`,
    `[security]\njwt_key_file = "${key}"`,
    `[execution]\negress_allow = ["127.0.0.0/8"]`,
    // Slower than the default, so that a loaded machine causes no elections.
    `[raft]\nheartbeat = "250ms"\nelection = ["1s", "2s"]`,
    ...members.map(
      ({ id, port, peer }) =>
        `[[node]]\nid = ${id}\napi = "127.0.0.1:${port}"\npeer = "127.0.0.1:${peer}"\ndata = "${directory}/${id}"`,
    ),
  ];
  writeFileSync(config, sections.join("\n"));
  const env = { ...process.env, ESCAPEMENT_MASTER_KEY: randomUUID() };
  let log = "";
  const nodes = members.map(({ id, port }) => {
    const command = ["server", "--config", config, "--node", `${id}`];
    const child = spawn(binary, command, { env, stdio: ["ignore", "ignore", "pipe"] });
    child.stderr.on("data", (text) => (log += text));
    const closed = once(child, "close");
    const kill = async () => {
      child.kill("SIGKILL");
      await closed;
    };
    process.once("exit", kill);
    return { id, address: `http://127.0.0.1:${port}`, kill, hasExited: () => child.exitCode !== null };
  });
  const stop = async () => {
    await Promise.all(nodes.map((node) => node.kill()));
    rmSync(directory, { recursive: true, force: true });
  };
  return { binary, nodes, token, stop, log: () => log };
}

/**
 * Starts the nodes, and waits until each serves reads.
 * @param {number} size
 */
export async function startCluster(size) {
  const deadline = AbortSignal.timeout(START_TIMEOUT_MS);
  for (;;) {
    const cluster = await launch(size);
    const options = { headers: { authorization: `Bearer ${cluster.token}` }, signal: deadline };
    while (!deadline.aborted && !cluster.nodes.some((node) => node.hasExited())) {
      await sleep(200);
      const reads = cluster.nodes.map(({ address }) => fetch(`${address}/api/executions`, options).catch(() => null));
      if ((await Promise.all(reads)).every((response) => response?.ok)) return cluster;
    }
    await cluster.stop();
    // Another process can take a free port before the node binds it.
    if (deadline.aborted || !/in use/i.test(cluster.log())) throw new Error(`no cluster started:\n${cluster.log()}`);
  }
}
