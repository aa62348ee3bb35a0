import assert from "node:assert/strict";
import { it } from "node:test";
import { App, unwrap } from "@escapement/sdk";
import { addresses, client, cluster, ended, logs, MANUAL, startWorker, until } from "./harness.js";

export function failoverTests() {
  it("a running job keeps its attempt and its output, and every timer runs once", async (t) => {
    const leader = await until(async () => {
      const status = await unwrap(client.GET("/api/cluster/status"));
      return cluster.nodes.find((node) => node.id === status.leader);
    });
    const app = new App("failover", { address: [...new Set([leader.address, ...addresses])] });
    const keys = Array.from({ length: 20 }, (_, n) => `timer-${n + 10}`);
    const fired: (string | null)[] = [];
    const remind = app.task("remind", {}, (ctx) => fired.push(ctx.timerKey));
    const long = app.task("long", MANUAL, async (ctx) => {
      ctx.log("before the kill");
      await until(() => ctx.signal.aborted || new Set(fired).size === keys.length);
      ctx.throwIfStopped();
    });
    await app.sync();
    const stop = startWorker(t, app);
    const run = await long.run({});
    await until(async () => (await logs(run)).length > 0);

    const set = (key: string) => remind.setTimer({ key, delay: "300ms" });
    await Promise.all(keys.slice(0, 5).map(set));
    const inFlight = keys.slice(5, 15).map(set);
    await Promise.race(inFlight);
    await leader.kill();
    const timers = await Promise.all([...inFlight, ...keys.slice(15).map(set)]);

    const { status, attempt } = await ended(run);
    await stop();
    assert.deepEqual([status, attempt, await logs(run)], ["succeeded", 1, ["stdout before the kill"]]);
    assert.deepEqual(timers.filter((timer) => timer.replaced), []);
    assert.deepEqual(fired.toSorted(), keys);
  });
}
