// Refreshes the page at every tick of the node, and says in the footer how fresh it is.
//
// A browser has only six connections to a node, so its visible pages share one stream of ticks, and hidden pages hold none.
// Invariant: the footer says "Live" only if the page is at most two seconds old.
import { patch } from "./patch.js";

const AGE_MS_MAX = 2000;
const CHECK_INTERVAL_MS = 100;
/** A tick that is this late makes a page open a stream of its own. */
const TAKEOVER_MS = 300;
/** A tick that is this late, or a request that takes this long, is given up. */
const TIMEOUT_MS = 15_000;
const RECONNECT_DELAY_MS = 3000;
/** A node that only restarts is back by then. */
const FAILOVER_DELAY_MS = 4000;
const PROBE_TIMEOUT_MS = 2000;

const footer = document.getElementById("live");
// The path under which a proxy serves the dashboard, or "".
const base = new URL("..", import.meta.url).pathname.slice(0, -1);
// Behind a proxy, the proxy chooses another node.
const isProxied = footer?.dataset.proxy === location.origin;
const otherNodes = (isProxied ? "" : footer?.dataset.nodes ?? "").split(" ").filter((node) => node && node !== location.origin);
const otherPages = new BroadcastChannel(`${base}/live`);

/** @type {EventSource | undefined} */
let stream;
let tickIntervalMs = 1000;
/** When the last tick arrived or the stream was opened. */
let tickedAt = 0;
let reconnectAt = 0;
/** When the content of the page was requested. */
let updatedAt = performance.timeOrigin;
/** The time of day at which the connection was lost, or "". */
let lostSince = "";
let failoverTimer = 0;
let isRefreshing = false;
let hasStopped = false;

const clock = (at = Date.now()) => new Date(at).toLocaleTimeString([], { hourCycle: "h23" });
/** @param {string} href @param {string} textContent */
const link = (href, textContent) => Object.assign(document.createElement("a"), { href, textContent });
// Forms and pages that take long to compute do not refresh.
const isStill = () => document.querySelector("[data-still]") !== null;
// Rows must not move while the user picks them.
const hasSelectedRows = () => document.querySelector("#main [type=checkbox]:checked:not([data-keep] *, [checked])") !== null;

/** @param {"live" | "stale" | "still"} state @param {...(string | HTMLElement)} parts */
function say(state, ...parts) {
  const text = parts.map((part) => (typeof part === "string" ? part : part.textContent)).join("");
  if (!footer || footer.textContent === text) return;
  footer.className = state;
  footer.replaceChildren(...parts);
}

function showFreshness() {
  if (hasSelectedRows()) say("stale", "Paused while rows are selected");
  else if (tickIntervalMs >= AGE_MS_MAX) say("stale", `Delayed: this node has many open pages, and updates each every ${Math.round(tickIntervalMs / 1000)} s`);
  else if (Date.now() - updatedAt > AGE_MS_MAX) say("stale", `Delayed: last updated at ${clock(updatedAt)}`);
  else say("live", "Live: this page changes by itself");
}

function closeStream() {
  stream?.close();
  stream = undefined;
}

function stop() {
  hasStopped = true;
  lostSince = "";
  closeStream();
}

// The node redirects to the sign-in page once the session's token is revoked or has expired.
async function stopIfSignedOut() {
  const probe = fetch(`${base}/live`, { method: "HEAD", redirect: "manual", signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) });
  if ((await probe.catch(() => undefined))?.type !== "opaqueredirect") return;
  stop();
  say("stale", `Signed out at ${clock()}: `, link(location.pathname + location.search, "sign in again"));
}

async function refresh() {
  const requestedAt = Date.now();
  const headers = { Accept: "text/html", "X-Refresh": "1" };
  const response = await fetch(location.href, { headers, signal: AbortSignal.timeout(TIMEOUT_MS) });
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  if (response.redirected && !page.getElementById("live")) return stopIfSignedOut();

  const old = document.getElementById("main");
  const fresh = page.getElementById("main");
  // A click is lost if its target moves while the button is down.
  const isInUse = old?.querySelector(":active") || hasSelectedRows();
  if (!response.ok || !old || !fresh || isInUse) return;
  patch(old, fresh);
  updatedAt = requestedAt;
  if (document.title !== page.title) document.title = page.title;
  document.dispatchEvent(new Event("dashboard:renewed"));

  if (isStill()) {
    stop();
    say("still", "Not live: reload the page for updates");
  }
}

/** @param {number} intervalMs the time until the next tick */
async function tick(intervalMs) {
  tickIntervalMs = intervalMs;
  tickedAt = Date.now();
  lostSince = "";
  if (isRefreshing || hasSelectedRows()) return;
  isRefreshing = true;
  // After a failure the page ages, and the footer says so.
  await refresh().catch(() => {});
  isRefreshing = false;
}

// Continues with another node that responds. A node with another host name has another session, and is only offered.
async function tryOtherNodes() {
  for (const node of otherNodes) {
    const { host, hostname } = new URL(node);
    say("stale", `Not connected since ${lostSince}, trying ${host}`);
    const probe = fetch(`${node}/healthz`, { mode: "no-cors", cache: "no-store", signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) });
    const responds = await probe.then(() => true, () => false);
    if (!lostSince) return;
    if (!responds) continue;
    const page = node + location.pathname + location.search;
    if (hostname === location.hostname) return location.replace(page);
    return say("stale", `Not connected since ${lostSince}: `, link(page, `go on with ${host}`));
  }
  say("stale", `Not connected since ${lostSince}, trying again`);
}

function scheduleFailover() {
  clearTimeout(failoverTimer);
  failoverTimer = setTimeout(async () => {
    // A hidden page has no stream, so it cannot know whether its node is back.
    if (lostSince && !document.hidden) await tryOtherNodes();
    if (lostSince) scheduleFailover();
  }, FAILOVER_DELAY_MS);
}

function loseConnection() {
  closeStream();
  reconnectAt = Date.now() + RECONNECT_DELAY_MS;
  if (!lostSince) {
    lostSince = clock();
    say("stale", `Not connected since ${lostSince}, trying again`);
    scheduleFailover();
  }
  void stopIfSignedOut();
}

function openStream() {
  tickedAt = Date.now();
  stream = new EventSource(`${base}/live`);
  stream.addEventListener("error", loseConnection);
  stream.addEventListener("message", ({ data }) => {
    otherPages.postMessage({ intervalMs: Number(data), loadedAt: performance.timeOrigin });
    void tick(Number(data));
  });
}

function supervise() {
  if (hasStopped) return;
  if (document.hidden) {
    tickedAt = 0;
    return closeStream();
  }
  const overdueMs = Date.now() - tickedAt - tickIntervalMs;
  if (stream && overdueMs > TIMEOUT_MS) loseConnection();
  else if (!stream && overdueMs > TAKEOVER_MS && Date.now() >= reconnectAt) openStream();
  if (!lostSince) showFreshness();
}

if (footer && !isStill()) {
  // Of two pages with a stream, the one that was loaded first keeps it.
  otherPages.addEventListener("message", ({ data }) => {
    if (hasStopped || document.hidden || (stream && data.loadedAt > performance.timeOrigin)) return;
    closeStream();
    void tick(data.intervalMs);
  });
  document.addEventListener("visibilitychange", supervise);
  setInterval(supervise, CHECK_INTERVAL_MS);
  supervise();
}
