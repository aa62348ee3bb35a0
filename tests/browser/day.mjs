// A whole day without the command line: set up a workflow, debug its failure, approve it and fetch its artifact.
//
//     node day.mjs BINARY
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { withDemo } from "./demo.mjs";

const WORKFLOW = `name: ship
trigger: {type: manual}
parameters:
  version: {type: string, default: "1.0"}
steps:
  build:
    action:
      type: process
      env: {VERSION: "{{parameters.version}}", PASSWORD: "{{secrets.registry}}"}
      artifacts: [package.txt]
      shell: |
        set -e
        seq -f "compiling module %g." 20000
        case $PASSWORD in expired*) echo "error: $PASSWORD was refused"; exit 1;; esac
        echo "package $VERSION" > package.txt
  gate:
    needs: [build]
    approval: {}
`;

await withDemo(process.argv[2], async (page) => {
  const activate = (role, name) => Promise.all([page.waitForEvent("load"), page.getByRole(role, { name, exact: true }).first().click()]);
  const follow = (name) => activate("link", name);
  const press = (name) => activate("button", name);
  const field = (label) => page.getByLabel(label, { exact: true }).first();

  await follow("Settings");
  await follow("Secrets");
  await follow("New secret");
  await field("Name").fill("registry");
  await field("Value").fill("expired-password");
  await press("Create secret");

  await follow("Notifications");
  await follow("New notification");
  await field("Name").fill("release-team");
  await field("Channel").selectOption("event");
  await field("Event to publish").fill("release.problem");
  await press("Create notification");

  await follow("Tasks");
  await follow("New task");
  assert.equal(await page.locator("#edit").getByLabel("Time zone").first().inputValue(), "Europe/Berlin");
  await press("YAML");
  await field("Definition in YAML").fill(WORKFLOW);
  await press("Create task");
  await page.locator("#main .head").getByText(/^Run/).first().click();
  await page.getByLabel("version").fill("2.7");
  await press("Run now");
  await page.getByRole("button", { name: "Retry run" }).waitFor();
  const run = page.url();

  await page.locator(".pane").getByText("error: *** was refused").waitFor();
  await follow("Full log");
  const log = page.getByRole("group", { name: "Output of attempt 1" });
  await log.getByText("error: *** was refused").waitFor();
  await page.waitForFunction(() => {
    const box = document.querySelector(".log-view .log");
    return box.querySelector("li:last-child").getBoundingClientRect().top < box.getBoundingClientRect().bottom;
  });
  await field("Search the log").fill("module 1234.");
  await press("Search");
  await log.locator("li", { hasText: "module 1234." }).getByRole("link").click();
  await log.getByText("compiling module 1235.").waitFor();

  await follow("Home");
  await follow("Incidents");
  await page.locator("#main :is(li, tr)", { hasText: "ship" }).filter({ hasText: "release-team" }).first().waitFor();

  await follow("Settings");
  await follow("Secrets");
  await page.getByRole("link", { name: /^Edit .*registry/ }).click();
  await field("Value").fill("renewed-password");
  await press("Save secret");

  await page.goto(run);
  await press("Retry run");
  await follow("Review approval: gate");
  await press("Approve");
  await page.locator("#main .head").getByText("Succeeded").waitFor();
  await page.getByText("More", { exact: true }).click();
  await follow("Artifacts");
  const [download] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", { name: "package.txt" }).click()]);
  assert.equal(readFileSync(await download.path(), "utf8"), "package 2.7\n");
  console.log("a whole day: ok");
});
