// The overview shows the list of problems, and keeps the error of a manual run that fails after a scheduled one.
import assert from "node:assert/strict";

export default async function ({ page, base, api, until }) {
  const trigger = { type: "once", at: new Date(Date.now() + 500).toISOString() };
  const task = await api("POST", "scheduled-tasks", { name: "views-backup", trigger, script: "echo 'no space left' >&2; exit 3" });
  const failures = async () => (await api("GET", `executions?task_id=${task.id}&status=failed`)).items;
  await until("the occurrence has failed", async () => (await failures()).length === 1);
  const manual = await api("POST", `scheduled-tasks/${task.id}/run`, {});
  await until("the manual run has failed", async () => (await failures()).length === 2);

  // Other files leave problems in the tenant, and this one is the newest of its kind.
  const { items } = await api("GET", "problems?limit=1000");
  await page.goto(`${base}/?start=${items.findIndex((problem) => problem.subject === task.name)}`);
  await page.getByRole("heading", { level: 1, name: /needs? attention/ }).waitFor();
  const row = page.locator("#problems li.fail").filter({ hasText: task.name });
  for (const text of ["exit code 3", "no space left", "1 occurrence was not done"]) {
    assert.ok((await row.innerText()).includes(text), `the row shows "${text}"`);
  }

  await row.getByRole("button", { name: "Retry" }).click();
  await page.waitForURL(new RegExp(`/executions/${manual.id}`));
}
