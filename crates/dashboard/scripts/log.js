// Turns the paged log into one that scrolls through all lines and follows live output.

// Lines beyond these limits are dropped at the far end, so that a long log scrolls like a short one.
const LINES_MAX = 1500;
const CHARACTERS_MAX = 400_000;
const PRELOAD_PIXELS = 800;
const POLL_INTERVAL_MS = 1000;
const REQUEST_TIMEOUT_MS = 15_000;

/** @typedef {{ lines: HTMLLIElement[], hasEarlier: boolean, hasLater: boolean, isLive: boolean }} LogWindow */

/** @param {ParentNode} parent @param {string} selector @returns {HTMLElement} */
function part(parent, selector) {
  const found = parent.querySelector(selector);
  if (!(found instanceof HTMLElement)) throw new Error(`the log has no ${selector}`);
  return found;
}

/** @param {HTMLElement} view @returns {LogWindow} */
function windowIn(view) {
  return {
    lines: [...view.querySelectorAll("li")],
    hasEarlier: view.querySelector("[rel=prev]") !== null,
    hasLater: view.querySelector("[rel=next]") !== null,
    isLive: "live" in view.dataset,
  };
}

/** @param {HTMLInputElement} checkbox */
function rememberWrapping(checkbox) {
  try {
    checkbox.checked = localStorage.getItem("log-wrap") !== "false";
    checkbox.addEventListener("change", () => localStorage.setItem("log-wrap", String(checkbox.checked)));
  } catch {
    // Without storage, the choice lasts as long as the page.
  }
}

class LogViewer {
  /** @param {HTMLElement} view */
  constructor(view) {
    this.view = view;
    this.box = part(view, ".log");
    this.list = part(view, "ol");
    this.shown = windowIn(view);
    this.linked = Number(view.querySelector("#linked")?.getAttribute("value"));
    /** Loads run one after another. */
    this.queue = Promise.resolve();
    this.pending = 0;
    this.hasFailed = false;
    this.scrollLeft = 0;

    rememberWrapping(/** @type {HTMLInputElement} */ (part(view, ".log-wrap")));
    part(view, ".log-pages").replaceChildren();
    if (this.box.classList.contains("at-end")) {
      this.box.classList.remove("at-end");
      this.box.scrollTop = this.box.scrollHeight;
    }
    view.querySelector("#linked")?.scrollIntoView({ block: "center" });
    view.addEventListener("click", (event) => this.click(event));
    this.box.addEventListener("keydown", (event) => {
      if (event.shiftKey || (event.key !== "Home" && event.key !== "End")) return;
      event.preventDefault();
      this.enqueue(() => this.jump(event.key === "End"));
    });
    this.box.addEventListener("scroll", () => {
      this.scrollLeft = this.box.scrollLeft;
      this.showState();
      if (!this.hasFailed) this.loadNearby(false);
    });
    this.showState();
  }

  get pixelsBelow() {
    return this.box.scrollHeight - this.box.scrollTop - this.box.clientHeight;
  }

  get isAtEnd() {
    return !this.shown.hasLater && this.pixelsBelow < 8;
  }

  showState() {
    let text = this.isAtEnd && !this.view.dataset.search ? "End of the log" : "";
    if (this.shown.isLive) text = this.isAtEnd ? "Live, follows the end" : "Not following: End shows the newest output";
    if (this.shown.isLive && this.shown.lines.length === 0) text = "Waiting for output";
    if (this.hasFailed) text = "Cannot load more lines at the moment";
    const state = part(this.view, ".log-state");
    if (state.textContent !== text) state.textContent = text;
  }

  /** @param {MouseEvent} event */
  click(event) {
    const link = event.target;
    if (!(link instanceof HTMLAnchorElement) || event.ctrlKey || event.metaKey || event.shiftKey) return;
    if (link.matches(".log-start, .log-end")) {
      event.preventDefault();
      this.enqueue(() => this.jump(link.matches(".log-end")));
    } else if (link.parentElement instanceof HTMLLIElement && !this.view.dataset.search) {
      event.preventDefault();
      this.linked = link.parentElement.value;
      this.markLinked();
      history.replaceState(null, "", link.search + link.hash);
    }
  }

  markLinked() {
    this.list.querySelector("#linked")?.removeAttribute("id");
    this.shown.lines.find((line) => line.value === this.linked)?.setAttribute("id", "linked");
  }

  /** @param {() => Promise<void>} load */
  enqueue(load) {
    this.pending += 1;
    this.queue = this.queue.then(async () => {
      this.hasFailed = await load().then(() => false, () => true);
      this.pending -= 1;
      this.markLinked();
      this.showState();
    });
  }

  /** @param {string} position @returns {Promise<LogWindow>} */
  async fetchWindow(position) {
    const { source, search = "" } = this.view.dataset;
    const address = `${source}&search=${encodeURIComponent(search)}&${position}`;
    const response = await fetch(address, { redirect: "manual", signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS) });
    // The session has ended, and further requests would count as invalid tokens.
    if (response.type === "opaqueredirect") clearInterval(poll);
    if (!response.ok) throw new Error(`the node responded with ${response.status}`);
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    return windowIn(part(page, page.querySelector(".log-view") ? ".log-view" : "#output"));
  }

  /** @param {boolean} isPoll */
  loadNearby(isPoll) {
    if (this.pending > 0) return;
    const { hasEarlier, hasLater, isLive } = this.shown;
    if ((hasLater || (isLive && isPoll)) && this.pixelsBelow < PRELOAD_PIXELS) this.enqueue(() => this.loadLater());
    if (hasEarlier && this.box.scrollTop < PRELOAD_PIXELS) this.enqueue(() => this.loadEarlier());
  }

  /** @param {boolean} toEnd */
  async jump(toEnd) {
    this.shown = await this.fetchWindow(toEnd ? "end" : "from=1");
    this.list.replaceChildren(...this.shown.lines);
    this.box.scrollTop = toEnd ? this.box.scrollHeight : 0;
  }

  async loadEarlier() {
    const first = this.shown.lines.at(0);
    if (!first) return this.jump(true);
    if (!this.shown.hasEarlier) return;
    const { lines, hasEarlier } = await this.fetchWindow(`to=${first.value - 1}`);
    if (!this.view.dataset.search && lines.at(-1)?.value !== first.value - 1) throw new Error("the lines are unavailable");
    this.keepInPlace(first, () => {
      this.list.prepend(...lines);
      this.shown.lines.unshift(...lines);
      this.shown.hasEarlier = hasEarlier;
      if (this.trim(() => this.shown.lines.pop())) this.shown.hasLater = true;
    });
  }

  async loadLater() {
    const last = this.shown.lines.at(-1);
    // A single line may be the notice of a node that does not respond, so it is read again.
    if (!last || (last.value === 1 && !this.shown.hasLater)) return this.jump(true);
    const { lines, hasLater, isLive } = await this.fetchWindow(`from=${last.value + 1}`);
    if (this.shown.hasLater && lines.length === 0) throw new Error("the lines are unavailable");
    const isFollowing = this.isAtEnd;
    // Output can arrive faster than one window per poll.
    if (isFollowing && hasLater) return this.jump(true);
    this.keepInPlace(last, () => {
      this.list.append(...lines);
      this.shown = { ...this.shown, lines: [...this.shown.lines, ...lines], hasLater, isLive };
      if (this.trim(() => this.shown.lines.shift())) this.shown.hasEarlier = true;
    });
    if (isFollowing) this.box.scrollTop = this.box.scrollHeight;
  }

  /** @param {HTMLElement} line @param {() => void} change */
  keepInPlace(line, change) {
    const before = line.getBoundingClientRect().top;
    change();
    const moved = line.getBoundingClientRect().top - before;
    if (moved !== 0) this.box.scrollTop += moved;
  }

  /** Returns whether it dropped any line. @param {() => HTMLElement | undefined} takeLine */
  trim(takeLine) {
    const count = this.shown.lines.length;
    let characters = this.list.textContent?.length ?? 0;
    // Unwrapped long lines are few. Dropping those near the viewport would only load them again.
    const isTall = () => this.box.scrollHeight > this.box.clientHeight + 4 * PRELOAD_PIXELS;
    while (this.shown.lines.length > LINES_MAX || (characters > CHARACTERS_MAX && isTall())) {
      const line = takeLine();
      characters -= line?.textContent?.length ?? 0;
      line?.remove();
    }
    return this.shown.lines.length < count;
  }
}

/** @type {LogViewer | undefined} */
let viewer;

/** @type {[Node, number, Node, number] | undefined} */
let selected;
document.addEventListener("selectionchange", () => {
  const { anchorNode, anchorOffset = 0, focusNode, focusOffset = 0 } = getSelection() ?? {};
  const isInLog = anchorNode && focusNode && viewer?.box.contains(anchorNode);
  selected = isInLog ? [anchorNode, anchorOffset, focusNode, focusOffset] : undefined;
});

/** A renewal may move the viewer's element, which loses its selection and its offset. @param {LogViewer} kept */
function restore(kept) {
  kept.box.scrollLeft = kept.scrollLeft;
  if (selected?.[0].isConnected && selected[2].isConnected) getSelection()?.setBaseAndExtent(...selected);
}

// A renewal of the page keeps the viewer, unless another attempt has started.
function attach() {
  const view = document.querySelector(".log-view");
  if (view === viewer?.view) restore(viewer);
  else viewer = view instanceof HTMLElement ? new LogViewer(view) : undefined;
}

const poll = setInterval(() => {
  if (!document.hidden) viewer?.loadNearby(true);
}, POLL_INTERVAL_MS);
document.addEventListener("dashboard:renewed", attach);
attach();
