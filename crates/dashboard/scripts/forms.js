// Keeps one key for all forms of a page, and fills in a form again to which the node has led back with a notice.
const STORED_FORM = "escapement-form";
const STORED_NOTICE = "escapement-notice";
const KEY_FIELD = "form_key";
const DOUBLE_CLICK_MS = 1000;
const user = document.querySelector(".user p")?.textContent ?? "";
const notice = document.getElementById("notice");

/** @typedef {{ user: string, action: string | null, button: [string, string] | null, fields: [string, string][] }} SentForm */

const freshKey = () => crypto.getRandomValues(new Uint32Array(4)).join("-");
let key = freshKey();
/** @type {{ submitter: HTMLElement | null, at: number } | undefined} */
let lastSubmit;

/**
 * Stores a text for the next page of this tab, and returns the one that was stored before.
 * @param {string} name
 * @param {string} [text]
 */
function exchange(name, text) {
  try {
    const before = sessionStorage.getItem(name);
    if (text === undefined) sessionStorage.removeItem(name);
    else sessionStorage.setItem(name, text);
    return before;
  } catch {
    // A browser may forbid storage. The notice is shown nevertheless.
    return null;
  }
}

/** @param {HTMLFormElement} form */
function controlsOf(form) {
  return [...form.querySelectorAll("[name]")].filter((control) =>
    control instanceof HTMLInputElement || control instanceof HTMLTextAreaElement || control instanceof HTMLSelectElement);
}

/**
 * @param {HTMLFormElement} form
 * @param {HTMLElement | null} submitter
 */
function store(form, submitter) {
  const secrets = controlsOf(form).filter((control) => control.matches("[type=password], [data-secret]")).map(({ name }) => name);
  /** @type {[string, string][]} */
  const fields = [];
  new FormData(form).forEach((value, name) => {
    if (typeof value === "string" && name !== KEY_FIELD && !secrets.includes(name)) fields.push([name, value]);
  });
  const button = submitter instanceof HTMLButtonElement && submitter.name ? [submitter.name, submitter.value] : null;
  // A control named "action" hides the form's property of that name.
  exchange(STORED_FORM, JSON.stringify({ user, action: form.getAttribute("action"), button, fields }));
}

/**
 * The rows of a list have forms with the same action, which differ in their button.
 * @param {SentForm} sent
 */
function find({ action, button }) {
  const forms = [...document.forms].filter((form) => form.getAttribute("action") === action);
  return forms.find((form) => [...form.querySelectorAll("button")].some(({ name, value }) => name === button?.[0] && value === button[1])) ??
    (forms.length === 1 ? forms[0] : undefined);
}

/**
 * @param {HTMLFormElement} form
 * @param {[string, string][]} fields
 * @param {boolean} withHidden whether to keep the version that the form was opened for, so that a change since then is noticed
 */
function fill(form, fields, withHidden) {
  const unused = [...fields];
  for (const control of controlsOf(form)) {
    if (control instanceof HTMLInputElement && ["checkbox", "radio"].includes(control.type)) {
      control.checked = fields.some(([name, value]) => name === control.name && value === control.value);
    } else if (control.type !== "file" && (withHidden || control.type !== "hidden")) {
      const place = unused.findIndex(([name]) => name === control.name);
      if (place >= 0) control.value = unused.splice(place, 1)[0][1];
    }
  }
  for (let menu = form.closest("details"); menu; menu = menu.parentElement?.closest("details") ?? null) menu.open = true;
  form.dispatchEvent(new Event("input", { bubbles: true }));
  form.dispatchEvent(new Event("change", { bubbles: true }));
}

/**
 * Lets the node draw a form whose controls depend on its input, such as the task form with an open step.
 * @param {HTMLFormElement} form
 * @param {[string, string][]} fields
 * @param {HTMLButtonElement} preview
 */
function redraw(form, fields, preview) {
  for (const control of controlsOf(form)) control.disabled = true;
  for (const [name, value] of fields) form.append(Object.assign(document.createElement("input"), { type: "hidden", name, value }));
  exchange(STORED_NOTICE, notice?.innerText);
  form.requestSubmit(preview);
}

/**
 * Repeats the notice's error at its field.
 * @param {HTMLFormElement} form
 */
function markField(form) {
  const control = controlsOf(form).find(({ name, type }) => name === notice?.dataset.field && !["hidden", "checkbox"].includes(type));
  if (!control) return;
  const textContent = notice?.querySelector("li")?.textContent;
  control.after(Object.assign(document.createElement("small"), { id: "field-error", className: "bad", textContent }));
  control.setAttribute("aria-invalid", "true");
  control.setAttribute("aria-describedby", "field-error");
  control.focus();
}

/** @param {SentForm} sent */
function restore(sent) {
  const form = find(sent);
  if (!form || sent.user !== user) return;
  const names = new Set(controlsOf(form).map(({ name }) => name));
  const preview = form.querySelector("button[value=preview]");
  if (preview instanceof HTMLButtonElement && sent.fields.some(([name]) => !names.has(name))) return redraw(form, sent.fields, preview);
  fill(form, sent.fields, notice?.dataset.form === "unsent");
  markField(form);
}

document.addEventListener("submit", (event) => {
  const { target: form, submitter, timeStamp } = event;
  if (!(form instanceof HTMLFormElement) || form.getAttribute("method") === "dialog") return;
  // The browser shows the response to the second click, and another node cannot repeat a new credential.
  if (lastSubmit?.submitter === submitter && timeStamp - lastSubmit.at < DOUBLE_CLICK_MS) return event.preventDefault();
  lastSubmit = { submitter, at: timeStamp };

  // A live update between two clicks brings a form with another key.
  form.querySelector(`[name=${KEY_FIELD}]`)?.setAttribute("value", key);
  store(form, submitter);
});

// A user who goes back to a page and sends its form again means to do that.
addEventListener("pageshow", (event) => {
  if (!event.persisted) return;
  key = freshKey();
  lastSubmit = undefined;
});

const sent = exchange(STORED_FORM);
const carried = exchange(STORED_NOTICE);
if (sent && notice?.dataset.form) restore(JSON.parse(sent));
if (carried) document.getElementById("main")?.prepend(Object.assign(document.createElement("p"), { className: "note", role: "alert", textContent: carried }));
