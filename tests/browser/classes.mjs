// Runs the files in classes/, each of which covers one class of defects, against one empty development node.
//
//     node classes.mjs BINARY [NAME,NAME,…]
//
// A file's default export gets a signed-in `page` in UTC, its `context` and `browser`, the node's URL `base`,
// and `api`, `until` and `mint`. The files share the tenant, so each gives its tasks names of their own.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { TIMEOUT_MS, withNode } from "./demo.mjs";

const POLL_INTERVAL_MS = 100;
const [binary, selection] = process.argv.slice(2);
if (!binary) throw new Error("usage: node classes.mjs BINARY [NAME,NAME,…]");
const names = (selection?.split(",") ?? readdirSync(new URL("classes", import.meta.url))).map((file) => basename(file, ".mjs"));

/** Waits until `condition` returns something truthy, and returns that. */
async function until(description, condition) {
  const deadline = Date.now() + TIMEOUT_MS;
  for (;;) {
    const result = await condition();
    if (result) return result;
    assert.ok(Date.now() < deadline, `timed out waiting until ${description}`);
    await sleep(POLL_INTERVAL_MS);
  }
}

await withNode(binary, async (page, data) => {
  const context = page.context();
  const base = new URL(page.url()).origin;
  const headers = { Authorization: `Bearer ${readFileSync(join(data, "admin.token"), "utf8").trim()}`, "Content-Type": "application/json" };

  /** Calls the API as the administrator, requires success, and returns the JSON. `path` may leave out `/api/`. */
  async function api(method, path, body) {
    const url = `${base}/api/${path.replace(/^\/?(api\/)?/, "")}`;
    const response = await fetch(url, { method, headers, body: body === undefined ? undefined : JSON.stringify(body) });
    const text = await response.text();
    assert.ok(response.ok, `${method} ${path}: ${response.status} ${text}`);
    return text ? JSON.parse(text) : undefined;
  }

  /** Returns a token. The options are those of `escapement token mint`. */
  const mint = (...options) => execFileSync(binary, ["token", "mint", "--key-file", join(data, "jwt.key"), ...options], { encoding: "utf8" }).trim();

  for (const name of names) {
    const began = Date.now();
    const { default: test } = await import(`./classes/${name}.mjs`);
    await test({ browser: context.browser(), context, page, base, api, until, mint });
    await Promise.all(context.pages().filter((tab) => tab !== page).map((tab) => tab.close()));
    console.log(`${name}: ok, ${Math.round((Date.now() - began) / 1000)} s`);
  }
});
