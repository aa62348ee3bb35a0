// A form takes effect once, and an ordinary mistake returns to it.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";

const NOOP = { type: "builtin", operation: "noop" };

export default async function ({ browser, context, page, base, api, until, mint }) {
  const create = (name, fields) => api("POST", "scheduled-tasks", { name, trigger: { type: "manual" }, action: NOOP, ...fields });
  const executionsOf = async (task) => (await api("GET", `executions?task_id=${task.id}`)).items;
  const token = mint("--subject", "dev", "--tenant", "acme", "--role", "admin");
  const signIn = async (tab, text) => {
    await tab.getByLabel("Token").fill(text);
    await tab.getByRole("button", { name: "Sign in" }).click();
  };

  /** Sends the next form twice, as a double click does, and shows the second response. */
  const sendTwice = (path) => page.route(path, async (route) => {
    const [, response] = await Promise.all([route.fetch({ maxRedirects: 0 }), route.fetch({ maxRedirects: 0 })]);
    await route.fulfill({ response });
  }, { times: 1 });

  // Create, run and retry.
  await page.goto("/tasks/new?view=yaml");
  const definition = "name: forms-twice\noverlap: allow\nretry: {max_attempts: 1}\naction: {type: queue, queue: forms}\n";
  await page.getByLabel("Definition in YAML").fill(definition);
  await page.locator("#means .says").waitFor();
  await page.getByRole("button", { name: "Create task" }).dblclick();
  await page.getByRole("heading", { level: 1, name: "forms-twice" }).waitFor();
  const task = await api("GET", "scheduled-tasks/by-name/forms-twice");
  await sendTwice("**/run");
  await page.getByRole("button", { name: "Run now" }).click();
  await page.waitForURL(/\/executions\//);
  assert.equal((await executionsOf(task)).length, 1);

  const [{ id, lease_token }] = (await api("POST", "workers/forms/lease", { worker: "forms" })).items;
  await api("POST", `executions/${id}/complete`, { lease_token, outcome: "failed", error: "no" });
  await sendTwice("**/retry");
  await Promise.all([page.waitForEvent("load"), page.getByRole("button", { name: "Retry execution" }).click()]);
  assert.equal(await page.locator("#notice").count(), 0);

  // Going back and clicking again is meant to run it again.
  await page.goto(`/tasks/${task.id}`);
  for (const count of [2, 3]) {
    await page.getByRole("button", { name: "Run now" }).click();
    await page.waitForURL(/\/executions\//);
    assert.equal((await executionsOf(task)).length, count);
    await page.goBack();
  }

  // The mail client and the pager are on another site.
  let pages = 0;
  const elsewhere = createServer((request, response) => {
    if (request.method === "POST") pages += 1;
    response.writeHead(request.method === "POST" ? 400 : 200, { "Content-Type": "text/html" });
    response.end(`<a href="${base}/tasks/${task.id}">Open the task</a>`);
  }).listen(0, "127.0.0.1");
  await once(elsewhere, "listening");
  const { port } = elsewhere.address();
  const stranger = await browser.newContext({ baseURL: base, timezoneId: "UTC" });
  try {
    // A failed test message is not sent again by a reload.
    await api("PUT", "notifications/forms", { channel: { type: "webhook", url: `http://127.0.0.1:${port}/` }, tasks: { names: ["forms-none"] } });
    await page.goto("/notifications");
    await page.locator('[formaction$="/notifications/forms/test"]').click();
    await page.locator("#notice").getByText("failed").first().waitFor();
    await page.reload();
    assert.deepEqual([pages, await page.locator("#notice").count()], [1, 0]);
    await api("DELETE", "notifications/forms");

    // A link in a mail leads to its page, with a session and without one.
    const tab = await stranger.newPage();
    for (const reader of [page, tab]) {
      await reader.goto(`http://localhost:${port}/`);
      await reader.getByRole("link", { name: "Open the task" }).click();
      if (reader === tab) await tab.waitForURL(/again/).then(() => signIn(tab, token));
      await reader.getByRole("heading", { level: 1, name: "forms-twice" }).waitFor();
    }

    // The input survives the end of the session, also in a view that the page does not begin with.
    await tab.goto("/tasks/new");
    await Promise.all([tab.waitForEvent("load"), tab.getByRole("button", { name: "YAML" }).click()]);
    await tab.getByLabel("Definition in YAML").fill("name: forms-late\nscript: 'true'\n");
    await stranger.clearCookies({ name: "escapement" });
    await tab.getByRole("button", { name: "Create task" }).click();
    await signIn(tab, token);
    await tab.locator("#main").getByText("Your session had ended").waitFor();
    assert.equal(await tab.getByLabel("Definition in YAML").inputValue(), "name: forms-late\nscript: 'true'\n");

    // A user without a role can sign out.
    await stranger.clearCookies({ name: "escapement" });
    await tab.goto("/");
    await signIn(tab, (await api("POST", "api-keys", { name: "forms-no-role", roles: [] })).token);
    await tab.locator(".user summary").click();
    await tab.getByRole("button", { name: "Sign out" }).click();
    await tab.getByLabel("Token").waitFor();
  } finally {
    await stranger.close();
    elsewhere.close();
    elsewhere.closeAllConnections();
  }

  // A mistake in a filter, and a blank reason.
  const due = { trigger: { type: "once", at: new Date(Date.now() + 500).toISOString(), if_past: "run" }, retry: { max_attempts: 1 } };
  const failing = await create("forms-backup", { ...due, action: { type: "queue", queue: "forms-backup" } });
  const job = await until("the task is due", async () => (await api("POST", "workers/forms-backup/lease", { worker: "forms" })).items[0]);
  await api("POST", `executions/${job.id}/complete`, { lease_token: job.lease_token, outcome: "failed", error: "no" });
  await page.goto("/ledger");
  await page.getByText("Change filter").click();
  const filter = page.getByLabel("Task name");
  await filter.fill("forms-bakcup");
  await filter.press("Enter");
  await page.locator("#task + #field-error").waitFor();
  assert.equal(await filter.inputValue(), "forms-bakcup");
  await filter.fill("forms-backup ");
  await filter.press("Enter");
  await page.waitForURL(/task=forms-backup/);

  await page.getByText("Resolve with a reason").click();
  const reason = page.getByLabel("Reason");
  await reason.fill("  ");
  await reason.press("Enter");
  await page.locator("#field-error").getByText("is required").waitFor();
  assert.equal(await reason.inputValue(), "  ");
  await reason.fill("copied manually");
  await reason.press("Enter");
  await page.getByText("copied manually").first().waitFor({ state: "attached" });

  // Dependents are named before the confirmation.
  const successor = await create("forms-load", { trigger: { type: "after", tasks: [task.id] } });
  await page.goto(`/tasks/${task.id}/delete`);
  await page.locator("#main").getByText("forms-load").waitFor();
  assert.equal(await page.getByRole("button", { name: "Delete task" }).count(), 0);

  for (const { id: created } of [successor, task, failing]) await api("DELETE", `scheduled-tasks/${created}`);
  assert.ok((await context.cookies()).every(({ name }) => name !== "escapement_notice"));
}
