// Follows the links of the demo to each kind of page, and checks its status, size, accessibility and width.
//
//     node pages.mjs BINARY [SCREENSHOT_DIRECTORY]
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { withDemo } from "./demo.mjs";

const PAGE_BYTES_MAX = 100_000;
// The history has thousands of executions, so the crawl takes only a few from each page.
const EXECUTIONS_PER_PAGE_MAX = 3;
const EXECUTIONS_MAX = 100;
const RULES = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"];
const VIEWS = [{ colorScheme: "light", width: 1280 }, { colorScheme: "dark", width: 390 }];
const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
const [binary, screenshots] = process.argv.slice(2);

/** Pages of one kind have the same path, except for ids and names. */
function kindOf(path, html) {
  const kind = path.replace(/\?.*/, "").replace(/[0-9a-f-]{36}|demo[^/]*|(?<=timers\/)[^/]+/g, "x");
  return `${kind.slice(1).replaceAll("/", "-") || "home"}${html.match(/class="(graph|steps)"/)?.[1].replace(/^/, "-") ?? ""}`;
}

/** Requests the linked paths once, and returns one path of each kind. */
async function crawl(page, problems) {
  const paths = new Map([["/", "/"]]);
  const kinds = new Map();
  const executions = new Set();
  for (const path of paths.values()) {
    const response = await page.request.get(path);
    if (!response.ok()) problems.push(`${path}: status ${response.status()}`);
    if (!response.headers()["content-type"]?.startsWith("text/html")) continue;
    // A browser saves an export instead of showing it.
    if (response.headers()["content-disposition"]?.startsWith("attachment")) continue;
    const html = await response.text();
    if (Buffer.byteLength(html) > PAGE_BYTES_MAX) problems.push(`${path}: ${Buffer.byteLength(html)} bytes`);
    if (!kinds.has(kindOf(path, html))) kinds.set(kindOf(path, html), path);
    const limit = Math.min(executions.size + EXECUTIONS_PER_PAGE_MAX, EXECUTIONS_MAX);
    for (const [, target] of html.replace(/&(amp|#38);/g, "&").matchAll(/<a [^>]*href="(\/(?!docs)[^"#]*)/g)) {
      const [withoutQuery] = target.split("?");
      const execution = withoutQuery.match(/^\/(?:executions|runs)\/([0-9a-f-]{36})/)?.[1];
      if (execution && executions.size < limit) executions.add(execution);
      if (execution && !executions.has(execution)) continue;
      if (!paths.has(withoutQuery)) paths.set(withoutQuery, target);
    }
  }
  return kinds;
}

await withDemo(binary, async (page) => {
  await page.goto("/approvals");
  await page.locator('#main a[href^="/approvals/"]').first().waitFor();
  // A page must not change while it is examined.
  await page.addInitScript(() => { window.EventSource = class extends EventTarget { close() {} }; });
  const problems = [];
  const kinds = await crawl(page, problems);
  for (const kind of ["tasks-x-edit", "tasks-x-graph", "executions-x-steps", "settings-secrets", "incidents"]) {
    if (!kinds.has(kind)) problems.push(`no link leads to ${kind}`);
  }
  for (const [kind, path] of kinds) {
    await page.goto(path);
    await page.evaluate(axe);
    for (const { colorScheme, width } of VIEWS) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ width, height: 800 });
      if (screenshots) await page.screenshot({ path: join(screenshots, `${kind}-${width}.png`), fullPage: true });
      const violations = await page.evaluate(async (runOnly) => (await window.axe.run({ runOnly, resultTypes: ["violations"] })).violations, RULES);
      problems.push(...violations.map(({ help, nodes }) => `${path}, ${width} px: ${help}: ${nodes[0].html}`));
      const excess = await page.evaluate(() => document.documentElement.scrollWidth - window.innerWidth);
      if (excess > 0) problems.push(`${path}, ${width} px: ${excess} px wider than the window`);
    }
  }
  assert.ok(problems.length === 0, problems.join("\n"));
  console.log(`${kinds.size} kinds of pages: ok`);
});
