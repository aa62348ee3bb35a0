// A development node with the demo's tasks, and a browser that is signed in to it.
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { chromium } from "playwright-core";

const QUIET = ["--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"];
const TIMEOUT_MS = 60_000;

async function freePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return port;
}

function signInLink(node) {
  return new Promise((resolve, reject) => {
    let output = "";
    for (const stream of [node.stdout, node.stderr]) {
      stream.on("data", (text) => {
        output += text;
        const link = output.match(/Dashboard: (\S+)\s/);
        if (link && output.includes("The demo is ready")) resolve(link[1]);
      });
    }
    node.on("exit", () => reject(new Error(`the node exited:\n${output}`)));
  });
}

/** Runs `test` with a page in Berlin's time zone, and fails if a script of the dashboard throws. */
export async function withDemo(binary, test) {
  const executablePath = process.env.CHROMIUM ?? execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim();
  const browser = await chromium.launch({ executablePath, args: QUIET });
  const data = mkdtempSync(join(tmpdir(), "escapement-browser-"));
  const node = spawn(binary, ["dev", "--demo", "--listen", `127.0.0.1:${await freePort()}`, "--data", data]);
  const exited = once(node, "exit");
  try {
    const link = await signInLink(node);
    const baseURL = new URL(link).origin;
    const page = await browser.newPage({ baseURL, timezoneId: "Europe/Berlin" });
    // Without the cookie, the first page reloads itself while the test navigates.
    await page.context().addCookies([{ name: "zone", value: "Europe/Berlin", url: baseURL }]);
    const errors = [];
    page.on("pageerror", (error) => errors.push(error));
    page.setDefaultTimeout(TIMEOUT_MS);
    await page.goto(link);
    await page.getByText("Tenant acme").waitFor();
    await test(page).catch(async (error) => {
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
