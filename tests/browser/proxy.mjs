// A cluster behind nginx, configured as in the manual, with sign-in through an OpenID Connect provider.
//
//     node proxy.mjs BINARY docs/operations/proxy.md
//
// Needs `npm ci` in this folder, and nginx, openssl and Chromium on the path. Everything listens on loopback.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { chromium } from "playwright-core";
import { startCluster } from "./cluster.mjs";
import { CLIENT, startProvider } from "./provider.mjs";

const [binary, manual] = process.argv.slice(2);
if (!manual) throw new Error("usage: node proxy.mjs BINARY docs/operations/proxy.md");
const directory = mkdtempSync(join(tmpdir(), "escapement-proxy-"));
const [certificate, key, secretFile] = ["tls.pem", "tls.key", "oidc.secret"].map((name) => join(directory, name));
const cleanups = [() => rmSync(directory, { recursive: true, force: true })];

async function listen(handler) {
  const server = http.createServer(handler).listen(0, "127.0.0.1");
  await once(server, "listening");
  return server;
}

/** Holds all ports at once, so that they differ. */
async function freePorts(count) {
  const servers = await Promise.all(Array.from({ length: count }, () => listen()));
  const ports = servers.map((server) => server.address().port);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return ports;
}

async function eventually(claim, check) {
  for (const deadline = Date.now() + 20_000; Date.now() < deadline; await sleep(50)) {
    const found = await check();
    if (found) return found;
  }
  return assert.fail(`timed out: ${claim}`);
}

/** Sends a request from the loopback address `from`. The proxy's own is 127.0.0.1. */
async function send(url, { from = "127.0.0.1", body, ...options } = {}) {
  const client = url.startsWith("https:") ? https : http;
  const method = body === undefined ? "GET" : "POST";
  const request = client.request(url, { method, localAddress: from, family: 4, ca: readFileSync(certificate), ...options });
  const [response] = await once(request.end(body), "response");
  return { status: response.statusCode, headers: response.headers, body: await text(response) };
}

const [tlsPort, defaultPort, barePort, ...nodePorts] = await freePorts(13);
const publicUrl = `https://localhost:${tlsPort}/scheduler`;
// Two more proxies have nothing but `proxy_pass`: one removes a path, and the other one's node has no public URL.
const defaultUrl = `http://localhost:${defaultPort}/tools/cron`;
const bareUrl = `https://localhost:${barePort}`;

async function startNginx() {
  const subject = ["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost", "-addext", "basicConstraints=CA:FALSE"];
  const newKey = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", key];
  execFileSync("openssl", ["req", "-x509", ...newKey, ...subject, "-out", certificate], { stdio: "pipe" });
  const documented = readFileSync(manual, "utf8").match(/```nginx\n(.*?)```/s)[1]
    .replaceAll(/10\.0\.0\.1(\d):7070/g, (_, id) => `127.0.0.1:${nodePorts[2 * id - 2]}`)
    .replace("listen 443", `listen 127.0.0.1:${tlsPort}`)
    .replace(/\S+\.pem/, certificate)
    .replace(/\S+\.key/, key);
  for (const [, address] of documented.matchAll(/^\s*(?:server|listen) ([^{\s]+)/gm)) assert.match(address, /^127\.0\.0\.1:/);
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((kind) => `${kind}_temp_path ${join(directory, kind)};`);
  writeFileSync(join(directory, "nginx.conf"), `
    daemon off; master_process off; pid ${join(directory, "nginx.pid")}; events {}
    http {
      access_log off; log_not_found off; ${temporary.join(" ")}
      ${documented}
      server { listen 127.0.0.1:${defaultPort}; location /tools/cron/ { proxy_pass http://127.0.0.1:${nodePorts[6]}/; } }
      server {
        listen 127.0.0.1:${barePort} ssl; ssl_certificate ${certificate}; ssl_certificate_key ${key};
        location / { proxy_pass http://127.0.0.1:${nodePorts[8]}; }
      }
    }`);
  const nginx = spawn("nginx", ["-e", "stderr", "-p", directory, "-c", join(directory, "nginx.conf")], { stdio: "inherit" });
  await once(nginx, "spawn");
  const exited = once(nginx, "exit");
  cleanups.push(() => { nginx.kill(); return exited; });
  await eventually("nginx responds", async () => (await send(`${publicUrl}/readyz`).catch(() => ({}))).status === 200);
}

async function start(ports, variables) {
  const prefixed = Object.entries(variables).map(([name, value]) => [`ESCAPEMENT__${name}`, value]);
  const started = await startCluster(binary, ports, Object.fromEntries(prefixed));
  cleanups.push(started.stopAll);
  return started;
}

let browser, provider, cluster, defaultNode, bareNode;

async function setUp() {
  provider = await startProvider(`${publicUrl}/sign-in/callback`);
  cleanups.push(provider.stop);
  writeFileSync(secretFile, CLIENT.secret);
  cluster = await start(nodePorts.slice(0, 6), {
    ...Object.fromEntries([1, 2, 3].map((id) => [`NODE__${id}__PUBLIC_URL`, publicUrl])),
    SECURITY__TRUSTED_PROXIES: '["127.0.0.1"]',
    EXECUTION__EGRESS_ALLOW: '["127.0.0.1"]',
    OIDC__ISSUER: provider.issuer,
    OIDC__CLIENT_ID: CLIENT.id,
    OIDC__CLIENT_SECRET_FILE: secretFile,
    OIDC__SCOPES: '["email", "groups"]',
    OIDC__SUBJECT_CLAIM: "email",
    OIDC__TENANT: "acme",
    OIDC__ROLES_CLAIM: "groups",
    OIDC__ROLES: '{ viewer = ["all staff"] }',
  });
  defaultNode = await start(nodePorts.slice(6, 8), { NODE__1__PUBLIC_URL: defaultUrl });
  bareNode = await start(nodePorts.slice(8), {});
  await startNginx();
  const executablePath = process.env.CHROMIUM ?? execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim();
  const args = ["--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"];
  browser = await chromium.launch({ executablePath, args });
  cleanups.push(() => browser.close());
}

async function newPage() {
  const page = await browser.newPage({ ignoreHTTPSErrors: true, timezoneId: "UTC" });
  // The API browser takes long to render on a busy machine.
  page.setDefaultTimeout(90_000);
  return page;
}

async function api(path, body) {
  const headers = { authorization: `Bearer ${cluster.token}`, "content-type": "application/json" };
  const response = await send(`${publicUrl}/api/${path}`, { headers, body: JSON.stringify(body) });
  assert.ok(response.status < 300, `${path}: ${response.body}`);
  return JSON.parse(response.body);
}

/** Uses the dashboard at `url`, from signing in to signing out. */
async function useDashboard(url, { token, ask }, expectedCookie) {
  const page = await newPage();
  const strays = [];
  page.on("response", (response) => {
    const isStray = !response.url().startsWith(url) || response.status() >= 400;
    if (isStray && !response.url().endsWith("/favicon.ico")) strays.push(`${response.status()} ${response.url()}`);
  });
  await page.goto(url);
  await page.getByLabel("Token").fill(token);
  await page.getByRole("button", { name: "Sign in" }).click();
  await page.getByText("Live: this page changes by itself").waitFor();
  const { path, secure } = (await page.context().cookies()).find(({ name }) => name === "escapement");
  assert.deepEqual({ path, secure }, expectedCookie);

  await page.keyboard.type("gt");
  await page.waitForURL(`${url}/tasks`);
  await page.getByText("Live: this page changes by itself").waitFor();
  const name = `live-${Date.now()}`;
  const task = { name, trigger: { type: "manual" }, action: { type: "builtin", operation: "noop" } };
  await ask("/api/scheduled-tasks", { method: "POST", body: JSON.stringify(task) });
  await page.getByRole("link", { name }).click();
  await page.getByRole("button", { name: "Run now" }).click();
  await page.waitForURL(`${url}/executions/*`);
  const execution = page.url();
  await page.getByLabel("Time zone").fill("Asia/Tokyo");
  await Promise.all([page.waitForEvent("load"), page.getByRole("button", { name: "Change" }).click()]);
  assert.deepEqual([page.url(), await page.getByLabel("Time zone").inputValue()], [execution, "Asia/Tokyo"]);

  await page.locator(".user summary").click();
  await page.getByRole("button", { name: "Sign out" }).click();
  await page.getByLabel("Token").waitFor();
  await page.goto(`${url}/tasks`);
  assert.equal(page.url(), `${url}/sign-in?next=/tasks`);
  assert.deepEqual(strays, []);
  await page.close();
}

/** Signs in through the provider, and returns the page's error or tenant. */
async function signInAs(user, startAt = publicUrl) {
  provider.user = user;
  const page = await newPage();
  await page.goto(startAt);
  await page.getByRole("link", { name: "Sign in with" }).click();
  const outcome = await page.locator("#problem").or(page.getByText("Tenant acme")).textContent();
  assert.ok(page.url().startsWith(startAt.startsWith(publicUrl) ? startAt : publicUrl), page.url());
  await page.close();
  return outcome;
}

const signIns = async () => (await api("audit/events?limit=1000")).items.filter(({ type }) => type === "SignedIn");
const isLogged = (part) => eventually(`a node logs ${part}`, () => [...cluster.nodes.values()].some(({ log }) => log.includes(part)));
const ADA = { sub: "7", email: "ada@example.com", groups: "all staff" };
const FORM = { "content-type": "application/x-www-form-urlencoded" };

const steps = {
  "the dashboard works with the configuration in the manual": () => useDashboard(publicUrl, cluster, { path: "/scheduler", secure: true }),
  "it works with nginx's defaults and a path that nginx removes": () => useDashboard(defaultUrl, defaultNode, { path: "/tools/cron", secure: false }),
  "it works with nginx's defaults and no public URL": () => useDashboard(bareUrl, bareNode, { path: "/", secure: true }),
  "a form on another origin is refused": async () => {
    const other = await listen((request, response) => {
      const action = new URL(request.url, "http://localhost").searchParams.get("action");
      response.setHeader("content-type", "text/html").end(`<form method="post" action="${action}"><button>Send</button></form>`);
    });
    cleanups.push(() => other.close().closeAllConnections());
    const page = await newPage();
    for (const url of [publicUrl, defaultUrl, bareUrl]) {
      await page.goto(`http://localhost:${other.address().port}/?action=${url}/sign-out`);
      const [response] = await Promise.all([page.waitForResponse(`${url}/sign-out`), page.getByRole("button").click()]);
      assert.equal(response.status(), 400, url);
    }
    await page.close();
  },
  "the API browser calls the API below the path": async () => {
    const page = await newPage();
    await page.goto(`${publicUrl}/docs`);
    await page.getByText("/healthz", { exact: true }).click();
    await page.getByRole("button", { name: "Try it out" }).click();
    const [response] = await Promise.all([page.waitForResponse("**/healthz"), page.getByRole("button", { name: "Execute" }).click()]);
    assert.deepEqual([response.url(), response.status()], [`${publicUrl}/healthz`, 200]);
    await page.close();
  },
  "the audit log has the client's address on every node, and never one that the client wrote": async () => {
    const options = { headers: { ...FORM, "x-forwarded-for": "127.0.0.99" }, body: `token=${cluster.token}` };
    // nginx takes the nodes in turn, so two of these reach a follower.
    for (const from of ["127.0.0.2", "127.0.0.3", "127.0.0.4"]) await send(`${publicUrl}/sign-in`, { ...options, from });
    await send(`${cluster.nodes.get(1).address}/sign-in`, { ...options, from: "127.0.0.5" });
    const addresses = await eventually("the sign-ins are recorded", async () => {
      const found = (await signIns()).map(({ data }) => data.address).filter((address) => address !== "127.0.0.1");
      return found.length === 4 && found;
    });
    assert.deepEqual(addresses.sort(), ["127.0.0.2", "127.0.0.3", "127.0.0.4", "127.0.0.5"]);
  },
  "one client's invalid tokens do not use up the limit of another": async () => {
    const status = async (from) => (await send(`${publicUrl}/api/queues`, { from, headers: { authorization: "Bearer invalid" } })).status;
    let sent = 0;
    while (await status("127.0.0.6") !== 429) assert.ok(++sent < 1_000, "the limit is never reached");
    for (const _ of cluster.nodes) assert.equal(await status("127.0.0.7"), 401);
  },
  "ping and callback URLs lead through the proxy": async () => {
    const monitor = await api("scheduled-tasks", { name: "monitor", trigger: { type: "interval", every: "1h" }, action: { type: "queue", queue: "pings" } });
    const { url } = await api(`scheduled-tasks/${monitor.id}/ping`);
    assert.ok(url.startsWith(`${publicUrl}/ping/`), url);
    assert.equal((await send(url)).status, 200);
    execFileSync(binary, ["monitor", "run", url, "--ca-file", certificate, "--", "true"]);

    let call;
    const target = await listen((request, response) => { call = request.headers; response.writeHead(202).end(); });
    cleanups.push(() => target.close().closeAllConnections());
    const action = { type: "http", url: `http://127.0.0.1:${target.address().port}/`, completion: "callback" };
    const task = await api("scheduled-tasks", { name: "later", trigger: { type: "manual" }, action });
    const { id } = await api(`scheduled-tasks/${task.id}/run`, {});
    await eventually("the target is called", () => call);
    assert.equal(call["escapement-callback-url"], `${publicUrl}/api/executions/${id}`);
    await api(`executions/${id}/complete`, { lease_token: call["escapement-lease-token"], outcome: "succeeded" });
  },
  "the command line takes an address with a path": () => {
    const run = (...words) => execFileSync(binary, [...words, "--token", cluster.token, "--ca-file", certificate], { encoding: "utf8" });
    run("task", "create", "hello", "--shell", "echo hello through the proxy", "--address", publicUrl);
    const id = run("task", "run", "hello", "--quiet", "--address", publicUrl).trim();
    assert.match(run("execution", "logs", id, "--follow", "--address", `${publicUrl}/`), /hello through the proxy/);
  },
  "a user signs in with a group that only userinfo has, as a string": async () => {
    assert.equal(await signInAs(ADA, `${publicUrl}/tasks?name=a&sort=name`), "Tenant acme");
    const [{ header, body }] = provider.tokenRequests;
    assert.match(header, /^Basic /);
    assert.deepEqual(Object.keys(body).sort(), ["code", "code_verifier", "grant_type", "redirect_uri"]);
    await eventually("the sign-in is recorded", async () => (await signIns()).some(({ actor }) => actor === ADA.email));
    assert.equal(await signInAs(ADA, cluster.nodes.get(1).address), "Tenant acme", "begun on a node's own address");
  },
  "a user without a role, and userinfo about another user, are refused": async () => {
    assert.match(await signInAs({ ...ADA, groups: ["sales"] }), /grants no role/);
    provider.userinfoSubject = "8";
    assert.match(await signInAs(ADA), /userinfo has another `sub`/);
    provider.userinfoSubject = undefined;
  },
  "the provider's errors are shown and logged": async () => {
    const denied = "access_denied (You are <not> assigned to this application)";
    assert.ok((await signInAs(undefined)).includes(denied));
    await isLogged(denied);
    writeFileSync(secretFile, "an outdated secret");
    for (const node of cluster.nodes.values()) node.process.kill("SIGHUP");
    for (const node of cluster.nodes.values()) await eventually("the secret is reloaded", () => node.log.includes("oidc.client_secret_file"));
    const rejected = "invalid_client (client authentication failed)";
    assert.ok((await signInAs(ADA)).includes(rejected));
    await isLogged(rejected);
  },
};

try {
  await setUp();
  for (const [claim, step] of Object.entries(steps)) {
    await step();
    console.log(`${claim}: ok`);
  }
} finally {
  for (const cleanup of cleanups.reverse()) await cleanup();
}
