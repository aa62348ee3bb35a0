// Updates the preview and the errors of the task form during typing. It never writes to a control's value.
const PREVIEW_DELAY_MS = 250;
const form = document.querySelector("form#edit");
const yaml = document.querySelector("textarea#yaml");
let edits = 0;

/**
 * Copies the content of an element from a newer rendering of the page.
 * @param {Document} page
 * @param {string} id
 */
function adopt(page, id) {
  const current = document.getElementById(id);
  const fresh = page.getElementById(id);
  if (!current || !fresh || current.isEqualNode(fresh)) return;
  current.className = fresh.className;
  current.replaceChildren(...fresh.childNodes);
}

/** @param {Document} page */
function showPreview(page) {
  const sentence = page.querySelector("#errors li, #means p")?.textContent ?? "";
  const announcement = document.getElementById("announcement");
  if (announcement && announcement.textContent !== sentence) announcement.textContent = sentence;
  adopt(page, "means");
  if (!yaml) return;
  for (const id of ["errors", "line-numbers"]) adopt(page, id);
  for (const name of ["rows", "aria-invalid"]) yaml.setAttribute(name, page.getElementById("yaml")?.getAttribute(name) ?? "false");
}

/** @param {HTMLFormElement} source */
async function preview(source) {
  const edit = ++edits;
  await new Promise((resolve) => setTimeout(resolve, PREVIEW_DELAY_MS));
  if (edit !== edits) return;
  const body = new URLSearchParams([...new FormData(source)].map(([name, value]) => [name, String(value)]));
  body.set("then", "preview");
  // A preview changes nothing, so the node need not remember it.
  body.delete("form_key");
  // The control named "action" hides the form's property of that name.
  const request = fetch(source.getAttribute("action") ?? "", { method: "POST", body });
  const text = await request.then((response) => response.text()).catch(() => "");
  if (edit !== edits) return;
  const page = new DOMParser().parseFromString(text, "text/html");
  if (page.getElementById("means")) showPreview(page);
  else document.getElementById("means")?.replaceChildren("No preview: the node is unavailable, or the session has ended.");
}

/** A review holds only for the text that it was made for. */
function discardReview() {
  const review = document.getElementById("review");
  if (!review) return;
  review.remove();
  document.querySelector("[name=reviewed]")?.remove();
  document.getElementById("save")?.replaceChildren("Review changes");
}

if (form instanceof HTMLFormElement) {
  form.addEventListener("input", () => {
    discardReview();
    void preview(form);
  });
}

// The link of an error selects its line.
document.getElementById("errors")?.addEventListener("click", (event) => {
  if (!(yaml instanceof HTMLTextAreaElement) || !(event.target instanceof HTMLAnchorElement)) return;
  event.preventDefault();
  const number = event.target.dataset.line;
  const through = yaml.value.split("\n").slice(0, Number(number)).join("\n");
  yaml.focus();
  yaml.setSelectionRange(through.lastIndexOf("\n") + 1, through.length);
  [...document.querySelectorAll("#line-numbers mark")].find((mark) => mark.textContent === number)?.scrollIntoView({ block: "center" });
});
