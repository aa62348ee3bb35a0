// What was typed is stored, or refused.
import assert from "node:assert/strict";

const SQL = "-- everything\nselect 1";
const action = { type: "queue", queue: "inputs" };

export default async function ({ context, page, base, api, until }) {
  await context.grantPermissions(["clipboard-read", "clipboard-write"], { origin: base });
  const press = (name) => page.getByRole("button", { name, exact: true }).first().click();
  const create = async (task) => (await api("POST", "scheduled-tasks", { action, ...task })).id;

  async function paste(field, text) {
    await page.bringToFront();
    await field.focus();
    await page.evaluate((copied) => navigator.clipboard.writeText(copied), text);
    await page.keyboard.press("ControlOrMeta+V");
  }

  // A pasted text keeps its line breaks.
  const parameters = { sql: { type: "string" } };
  const query = await create({ name: "inputs-query", trigger: { type: "timer" }, parameters });
  await page.goto(`${base}/tasks/${query}/run`);
  await paste(page.getByLabel("sql"), SQL);
  await press("Run now");
  await page.waitForURL(/\/executions\//);
  assert.equal((await api("GET", new URL(page.url()).pathname)).parameters.sql, SQL);

  // A field for one line refuses it, and works afterwards.
  await page.goto(`${base}/tasks/${query}/timers/new`);
  const key = page.getByLabel("Key", { exact: true });
  await paste(key, SQL);
  await until("the paste is refused", () => key.evaluate((input) => input.validationMessage.includes("one line")));
  assert.equal(await key.inputValue(), "");
  await paste(key, "order-17");
  await page.getByLabel("When").fill("in 1h");
  await paste(page.getByLabel("sql"), SQL);
  await press("Set timer");

  // A timer keeps its key, and is not set again after it has fired.
  await page.getByRole("link", { name: "Change", exact: true }).click();
  assert.equal(await key.isEditable(), false);
  assert.equal(await page.getByLabel("sql").inputValue(), SQL);
  const timers = `scheduled-tasks/${query}/timers`;
  const pending = async () => (await api("GET", timers)).items.length;
  await api("PUT", `${timers}/order-17`, { in: "0s", parameters: { sql: SQL } });
  await until("the timer has fired", async () => await pending() === 0);
  await press("Save timer");
  await page.getByText("the timer has fired").waitFor();
  assert.equal(await pending(), 0);

  // Each metric has one threshold, which is the one that is saved.
  await page.goto(`${base}/settings/alerts/new`);
  const metric = page.getByLabel("Metric", { exact: true });
  const threshold = page.getByRole("textbox", { name: "Threshold", exact: true });
  for (const value of await metric.locator("option").evaluateAll((options) => options.map((option) => option.value))) {
    await metric.selectOption(value);
    assert.equal(await threshold.count(), value === "result" ? 0 : 1, value);
  }
  await metric.selectOption("host_load");
  await threshold.fill("99.5");
  await page.getByLabel("Name", { exact: true }).fill("inputs-load");
  await press("Create alert rule");
  await page.waitForURL(/saved=/);
  assert.equal((await api("GET", "alerts/inputs-load")).limit, 99.5);

  // A phrase does not drop the business days.
  await api("PUT", "calendars/inputs-bank", { days: ["12-25"] });
  const trigger = { type: "cron", expression: "0 2 1 * *", business_days: { calendar: "inputs-bank", roll: "next" } };
  const monthly = await create({ name: "inputs-monthly", trigger });
  await page.goto(`${base}/tasks/${monthly}/edit`);
  await page.getByLabel("Cron expression, or words").fill("every 2 days");
  await page.locator("#save").click();
  await page.locator("#when[aria-invalid=true]").waitFor();
  assert.equal((await api("GET", `scheduled-tasks/${monthly}`)).trigger.business_days.calendar, "inputs-bank");
}
