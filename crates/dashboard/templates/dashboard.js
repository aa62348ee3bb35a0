// Keeps a page as fresh as the cluster is. Without it every page is complete, and older until it is loaded again.
const form = document.getElementById("edit");
const live = document.getElementById("live");
// What somebody fills in stays as it is, and so does what takes long to count.
const isStill = form || document.querySelector("[data-still]");
const clock = () => new Date().toLocaleTimeString([], { hour: "2-digit", minute: "2-digit" });
const say = (...text) => { if (live && live.textContent !== text.map((part) => part.textContent ?? part).join("")) live.replaceChildren(...text); };
// The path under which a proxy serves the dashboard, or "".
const base = new URL("..", import.meta.url).pathname.slice(0, -1);
// Behind a proxy, the proxy chooses another node.
const isProxied = live?.dataset.proxy === location.origin;
const others = (isProxied ? "" : live?.dataset.nodes ?? "").split(" ").filter((node) => node && node !== location.origin);

// Times are those of this browser's zone until somebody says another one.
const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
if (zone && zone !== "UTC" && !/(^|; )zone=/.test(document.cookie)) {
  document.cookie = `zone=${zone}; path=${base || "/"}; samesite=strict; max-age=31536000${location.protocol === "https:" ? "; secure" : ""}`;
  if (document.cookie.includes("zone=")) location.reload();
}

// Reloading the result of a form must not submit it again, perhaps to another node.
const reload = document.querySelector("[data-reload]")?.getAttribute("data-reload");
if (reload) history.replaceState(null, "", reload);

/**
 * Gives `old` the children of `fresh`. Kept elements and their ancestors stay attached, because detaching them loses the focus and the selection.
 * @param {Element} old @param {Element} fresh @param {[Element, Element][]} kept each kept element with its fresh counterpart
 */
function replaceAround(old, fresh, kept) {
  const unvisited = [...old.childNodes];
  for (const child of Array.from(fresh.childNodes)) {
    const inside = kept.filter(([, counterpart]) => child.contains(counterpart));
    const place = unvisited.findIndex((node) => node.nodeName === child.nodeName &&
      inside.some(([element, counterpart]) => node.contains(element) && (node === element) === (child === counterpart)));
    const staying = unvisited[place];
    if (!(staying instanceof Element && child instanceof Element)) {
      old.insertBefore(child, unvisited[0] ?? null);
      continue;
    }
    unvisited.splice(0, place + 1).slice(0, -1).forEach((node) => node.remove());
    if (inside.some(([element]) => element === staying)) continue;
    staying.getAttributeNames().filter((name) => !child.hasAttribute(name)).forEach((name) => staying.removeAttribute(name));
    for (const { name, value } of child.attributes) staying.setAttribute(name, value);
    replaceAround(staying, child, inside);
  }
  unvisited.forEach((node) => node.remove());
}

let isAsking = false;
let isStale = false;

async function renew() {
  isStale = true;
  if (isAsking || document.hidden) return;
  isAsking = true;
  while (isStale) {
    isStale = false;
    try {
      const answer = await fetch(location.href, { headers: { Accept: "text/html" } });
      const page = new DOMParser().parseFromString(await answer.text(), "text/html");
      const [old, fresh] = [document.getElementById("main"), page.getElementById("main")];
      // Whoever types, or reads a menu of it, is not disturbed.
      if (answer.ok && fresh && !old.querySelector(":is(input, textarea, select):focus, :focus-visible, :active, [type=checkbox]:checked:not([data-keep] *, [checked])")) {
        const opened = [...old.querySelectorAll("details[id][open]")].map(({ id }) => id);
        const places = [...old.querySelectorAll(".log")].map((log) => log.scrollTop + log.clientHeight >= log.scrollHeight - 4 ? Infinity : log.scrollTop);
        const offsets = [...old.querySelectorAll(".scroll")].map((graph) => graph.scrollLeft);
        const kept = [...old.querySelectorAll("[id][data-keep]")].map((element) => [element, page.getElementById(element.id)]).filter(([, counterpart]) => counterpart);
        replaceAround(old, fresh, kept);
        // An element whose place on the page has changed must move.
        kept.filter(([element]) => !element.isConnected).forEach(([element, counterpart]) => counterpart.replaceWith(element));
        opened.forEach((id) => document.getElementById(id)?.setAttribute("open", ""));
        old.querySelectorAll(".scroll").forEach((graph, place) => { graph.scrollLeft = offsets[place] ?? 0; });
        old.querySelectorAll(".log").forEach((log, place) => { log.scrollTop = Math.min(places[place] ?? 0, log.scrollHeight); });
        document.title = page.title;
        document.dispatchEvent(new Event("dashboard:renewed"));
      }
    } catch {
      // The stream says when the node is there again.
    }
    await new Promise((done) => setTimeout(done, 1000));
  }
  isAsking = false;
}

// Goes on with another node that answers. One of another name has another session, and is only offered.
async function moveOn(since) {
  for (const node of others) {
    const { host, hostname } = new URL(node);
    say(`Not connected since ${since}, trying ${host}`);
    try {
      await fetch(`${node}/healthz`, { mode: "no-cors", cache: "no-store", signal: AbortSignal.timeout(2000) });
    } catch {
      continue;
    }
    const page = node + location.pathname + location.search;
    if (!lostAt) return;
    if (hostname === location.hostname) return location.replace(page);
    const link = Object.assign(document.createElement("a"), { href: page, textContent: `go on with ${host}` });
    return say(`Not connected since ${since}: `, link);
  }
  if (lostAt) say(`Not connected since ${since}, trying again`);
}

let lostAt = "";

async function lookAround() {
  if (!lostAt) return;
  await moveOn(lostAt);
  setTimeout(lookAround, 4000);
}

// The node redirects to the sign-in page once the session's token is revoked or has expired.
async function isSignedOut() {
  try {
    return (await fetch(`${base}/live`, { method: "HEAD", redirect: "manual", signal: AbortSignal.timeout(2000) })).type === "opaqueredirect";
  } catch {
    return false;
  }
}

function listen() {
  const stream = new EventSource(`${base}/live`);
  stream.onopen = () => {
    lostAt = "";
    say("Live: this page changes by itself");
    renew();
  };
  stream.onmessage = renew;
  stream.onerror = async () => {
    if (!lostAt) {
      lostAt = clock();
      say(`Not connected since ${lostAt}, trying again`);
      // A node that only starts anew is back by then.
      setTimeout(lookAround, 4000);
    }
    // Browsers try again after a lost connection, and not after a refusal.
    const retry = stream.readyState === EventSource.CLOSED ? setTimeout(listen, 4000) : undefined;
    if (await isSignedOut()) {
      clearTimeout(retry);
      stream.close();
      lostAt = "";
      say(`Signed out at ${clock()}: `, Object.assign(document.createElement("a"), { href: `${base}/`, textContent: "sign in again" }));
    }
  };
}

if (live && !isStill) {
  listen();
  document.addEventListener("visibilitychange", () => { if (!document.hidden) renew(); });
}

// Any instant of a task's lane can be asked about.
document.getElementById("main")?.addEventListener("click", (event) => {
  const drawing = event.target.closest(".lanes [data-task] svg");
  if (!drawing || event.target.closest("a")) return;
  const { begin, length } = drawing.closest(".lanes").dataset;
  const { left, width } = drawing.getBoundingClientRect();
  const at = new Date(Math.round(+begin + (+length * (event.clientX - left)) / width));
  const page = new URL(location);
  page.searchParams.set("task", drawing.closest("[data-task]").dataset.task.split("/").pop());
  page.searchParams.set("at", at.toISOString());
  // The line stays where it is.
  page.searchParams.set("to", new Date(+begin + +length).toISOString());
  page.hash = "why";
  location.assign(page);
});

let last = "";
const ways = { gn: "/", gr: "/timeline", gt: "/tasks", gp: "/report", gl: "/limits", ge: "/alerts", go: "/notifications", ga: "/audit", gc: "/cluster" };
document.addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || event.target.matches("input, textarea, select")) return;
  if (event.key === "/") {
    event.preventDefault();
    document.getElementById("q")?.focus();
  }
  if (event.key === "?") document.getElementById("keys")?.showModal();
  const way = ways[last + event.key];
  last = event.key;
  if (way) location.assign(base + way);
});
