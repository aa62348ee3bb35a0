// All tests share one process and one cluster, and most run concurrently, because they mainly wait.
import { after, describe } from "node:test";
import { applicationTests } from "./application.js";
import { clientTests } from "./client.js";
import { declarationTests } from "./declarations.js";
import { failoverTests } from "./failover.js";
import { fileTests } from "./files.js";
import { cluster } from "./harness.js";
import { internalTests } from "./internals.js";
import { outboxTests } from "./outbox.js";
import { poolTests } from "./pool.js";
import { processTests } from "./processes.js";
import { resultTests } from "./results.js";
import { syncTests } from "./sync.js";
import { testingTests } from "./testing.js";
import { timerTests } from "./timers.js";
import { verificationTests } from "./verification.js";
import { workerTests } from "./worker.js";

describe("the SDK", { timeout: 300_000 }, () => {
  after(cluster.stop);
  describe("with all nodes", { concurrency: true }, () => {
    describe("worker processes", processTests);
    describe("worker", { concurrency: 2 }, workerTests);
    describe("files", { concurrency: 1 }, fileTests);
    describe("results", { concurrency: 1 }, resultTests);
    describe("requests", { concurrency: 1 }, () => {
      describe("declarations", declarationTests);
      describe("testing", testingTests);
      describe("client", clientTests);
      describe("sync", syncTests);
      describe("timers", timerTests);
      describe("verification", { concurrency: true }, verificationTests);
    });
  });
  describe("in production", { concurrency: true }, () => {
    describe("pools and hanging jobs", { concurrency: 4 }, poolTests);
    describe("application", { concurrency: 1 }, applicationTests);
    describe("outbox", outboxTests);
    describe("internals", internalTests);
  });
  describe("when the leader is killed", failoverTests);
});
