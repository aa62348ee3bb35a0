// A development node, empty or with the demo's tasks, and a browser that is signed in to it.
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { chromium } from "playwright-core";

const QUIET = ["--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"];
export const TIMEOUT_MS = 60_000;

async function freePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return port;
}

function signInLink(node, hasDemo) {
  return new Promise((resolve, reject) => {
    let output = "";
    for (const stream of [node.stdout, node.stderr]) {
      stream.on("data", (text) => {
        output += text;
        const link = output.match(/Dashboard: (\S+)\s/);
        if (link && (!hasDemo || output.includes("The demo is ready"))) resolve(link[1]);
      });
    }
    node.on("exit", () => reject(new Error(`the node exited:\n${output}`)));
  });
}

export const withDemo = (binary, test) => withNode(binary, test, { hasDemo: true, zone: "Europe/Berlin" });

/** Runs `test` with a page and the node's data directory, and fails if a script of the dashboard throws. */
export async function withNode(binary, test, { hasDemo = false, zone = "UTC" } = {}) {
  const executablePath = process.env.CHROMIUM ?? execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim();
  const browser = await chromium.launch({ executablePath, args: QUIET });
  const data = mkdtempSync(join(tmpdir(), "escapement-browser-"));
  const node = spawn(binary, ["dev", ...(hasDemo ? ["--demo"] : []), "--listen", `127.0.0.1:${await freePort()}`, "--data", data]);
  const exited = once(node, "exit");
  try {
    const link = await signInLink(node, hasDemo);
    const baseURL = new URL(link).origin;
    const context = await browser.newContext({ baseURL, timezoneId: zone });
    // Without the cookie, the first page reloads itself while the test navigates.
    await context.addCookies([{ name: "zone", value: zone, url: baseURL }]);
    const errors = [];
    context.on("weberror", (error) => errors.push(error.error()));
    context.setDefaultTimeout(TIMEOUT_MS);
    const page = await context.newPage();
    await page.goto(link);
    await page.getByText("Tenant acme").waitFor();
    await test(page, data).catch(async (error) => {
      console.error(`${page.url()}\n${(await page.locator("body").innerText()).slice(0, 3000)}`);
      throw error;
    });
    if (errors.length > 0) throw new AggregateError(errors, "a script of the dashboard failed");
  } finally {
    await browser.close();
    node.kill("SIGKILL");
    await exited;
    rmSync(data, { recursive: true, force: true, maxRetries: 5 });
  }
}
