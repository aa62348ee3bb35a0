// Loaded by every page. Without it a page is complete, but has no shortcuts and does not update.
import "./live.js";

// The path under which a proxy serves the dashboard, or "".
const base = new URL("..", import.meta.url).pathname.slice(0, -1);

// Times are those of this browser's zone until somebody says another one.
const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
if (zone && zone !== "UTC" && !/(^|; )zone=/.test(document.cookie)) {
  document.cookie = `zone=${zone}; path=${base || "/"}; samesite=strict; max-age=31536000${location.protocol === "https:" ? "; secure" : ""}`;
  if (document.cookie.includes("zone=")) location.reload();
}

// Reloading the result of a form must not submit it again, perhaps to another node.
const reload = document.querySelector("[data-reload]")?.getAttribute("data-reload");
if (reload) history.replaceState(null, "", reload);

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

// A field for one line would turn the line breaks of a pasted or dropped text into spaces, so it refuses such a text.
for (const type of ["paste", "drop"]) {
  document.addEventListener(type, (event) => {
    const input = event.target;
    const text = (event.clipboardData ?? event.dataTransfer)?.getData("text/plain") ?? "";
    if (!input.matches?.("form[method=post] input:not([type=file])") || !/[\r\n]/.test(text.trim())) return;
    event.preventDefault();
    input.setCustomValidity("This field takes one line, and the text has several. Nothing was inserted.");
    input.reportValidity();
    for (const next of ["input", "blur"]) input.addEventListener(next, () => input.setCustomValidity(""), { once: true });
  });
}
