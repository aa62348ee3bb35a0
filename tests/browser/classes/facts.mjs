// The audit page is true, and a decision has its facts beside it.
import assert from "node:assert/strict";

const MANUAL = { type: "manual" };
const NOOP = { type: "builtin", operation: "noop" };
const shell = (line, env = {}) => ({ type: "process", program: "/bin/sh", args: ["-c", line, "sh"], env });

export default async function ({ page, base, api, until }) {
  const shows = (text) => page.locator("main").getByText(text).first().waitFor();
  const start = (task, parameters) => api("POST", `scheduled-tasks/${task.id}/run`, { parameters });
  const failed = (id) => until("the run has failed", async () => (await api("GET", `executions/${id}`)).status === "failed");

  // A task that was renamed and deleted is found by its first name.
  const draft = await api("POST", "scheduled-tasks", { name: "facts-draft", trigger: MANUAL, action: NOOP });
  await api("PUT", `scheduled-tasks/${draft.id}`, { name: "facts-final", trigger: MANUAL, action: NOOP });
  await api("DELETE", `scheduled-tasks/${draft.id}`);
  await page.goto(`${base}/audit`);
  await page.getByLabel("Task name").fill("facts-draft");
  await page.getByLabel("Task name").press("Enter");
  await page.waitForURL(/task=facts-draft/);
  await shows("created the task facts-draft.");
  await shows("deleted the task facts-final.");
  assert.equal(await page.locator("table.audit tbody tr").count(), 3);

  // Two waiting releases differ.
  const release = await api("POST", "scheduled-tasks", {
    name: "facts-release",
    trigger: MANUAL,
    overlap: "allow",
    title: "Ship {{parameters.version}}",
    parameters: { version: { type: "string" } },
    steps: {
      confirm: { description: "Check the replica first.", approval: {} },
      deploy: { needs: ["confirm"], action: shell("exit 1"), retry: { max_attempts: 1 } },
    },
  });
  const first = await start(release, { version: "1.4" });
  await start(release, { version: "1.5" });
  await until("both wait", async () => (await api("GET", `approvals?task_id=${release.id}`)).items.length === 2);
  await page.goto(`${base}/approvals`);
  await shows("facts-release #2 · Ship 1.5");
  await page.getByRole("link", { name: "facts-release #1 · Ship 1.4" }).click();
  await page.waitForURL(/approvals\/./);
  await shows("Check the replica first.");
  await page.getByRole("button", { name: "Approve", exact: true }).click();
  await failed(first.id);

  // The second release has overtaken the first, so its retry needs the approval again.
  await page.goto(`${base}/executions/${first.id}`);
  await page.getByRole("button", { name: "Retry from here" }).click();
  await page.getByRole("button", { name: "Discard approval and retry" }).click();
  await until("the approval waits again", async () => (await api("GET", `approvals?run_id=${first.id}`)).items.length === 1);
  for (const { id } of (await api("GET", `approvals?task_id=${release.id}`)).items) await api("POST", `executions/${id}/reject`, {});

  // Two failures with one exit code have two causes.
  const mail = await api("POST", "scheduled-tasks", {
    name: "facts-mail",
    trigger: MANUAL,
    overlap: "allow",
    retry: { max_attempts: 1 },
    parameters: { line: { type: "string" } },
    action: shell('echo "$LINE" >&2; exit 1', { LINE: "{{parameters.line}}" }),
  });
  const runs = await Promise.all(["smtp timeout", "smtp timeout", "bad address"].map((line) => start(mail, { line })));
  await Promise.all(runs.map((run) => failed(run.id)));
  await page.goto(`${base}/failures?task=${mail.id}`);
  assert.deepEqual(await page.locator(".cause h3").allTextContents(), ["exit code 1: smtp timeout", "exit code 1: bad address"]);
  await page.getByRole("link", { name: "Retry 2…" }).click();
  await shows("Cause: exit code 1: smtp timeout");
}
