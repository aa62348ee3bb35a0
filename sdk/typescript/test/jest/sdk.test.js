// A CommonJS project with Jest's default configuration, and the SDK in its node_modules.
const { App, JobFailedError } = require("@escapement/sdk");
const { TestCluster } = require("@escapement/sdk/testing");
const { z } = require("zod");

test("a task runs in a test cluster", async () => {
  const app = new App("shop");
  const parameters = z.object({ at: z.date(), note: z.string().nullish() });
  const echo = app.task("echo", { parameters }, (_, { at, ...rest }) => ({ ms: at.getTime(), ...rest }));
  const failing = app.task("failing", {}, () => Promise.reject(new Error("no such order")));
  const cluster = new TestCluster(app);

  expect(await echo.run({ at: new Date(7) }).result()).toStrictEqual({ ms: 7 });
  await expect(failing.run({}).result()).rejects.toThrow(JobFailedError);
  cluster.close();
});
