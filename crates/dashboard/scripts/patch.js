// Makes a part of the page equal to a newer rendering, in place. Nodes that stay keep their focus, input, selection and scroll position.

/**
 * What makes two nodes the same. A control is identified by what it does, so that the focus never passes to another action.
 * @param {Node} node
 */
function identity(node) {
  if (!(node instanceof Element)) return node.nodeName;
  if (node.id) return JSON.stringify([node.nodeName, node.id, node.getAttribute("data-keep")]);
  // A query may hold the current time.
  const path = ["href", "action", "formaction"].map((name) => node.getAttribute(name)?.split("?")[0]);
  const subject = node.matches("tr, li") ? node.querySelector("a")?.getAttribute("href") : node.getAttribute("class");
  const choice = node.matches("button, [type=checkbox]") && [node.getAttribute("value"), node.textContent];
  return JSON.stringify([node.nodeName, node.getAttribute("name"), path, subject, choice]);
}

/** @param {Node} old @param {Node} fresh */
function patchNode(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (!(old instanceof Element && fresh instanceof Element)) {
    old.nodeValue = fresh.nodeValue;
    return;
  }
  // The node does not know the error that `forms.js` has put into a form.
  if (old.matches("[data-keep], form:has(#field-error)")) return;

  // The user decides what is unfolded.
  fresh.toggleAttribute("open", old.hasAttribute("open"));
  for (const name of old.getAttributeNames()) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  patchChildren(old, fresh);
}

/** @param {Element} old @param {Element} fresh */
function patchChildren(old, fresh) {
  /** @type {Map<string, ChildNode[]>} */
  const unmatched = new Map();
  for (const child of old.childNodes) {
    const key = identity(child);
    if (!unmatched.has(key)) unmatched.set(key, []);
    unmatched.get(key)?.push(child);
  }
  const children = Array.from(fresh.childNodes).map((child) => {
    const match = unmatched.get(identity(child))?.shift();
    if (match) patchNode(match, child);
    return match ?? child;
  });
  for (const child of [...unmatched.values()].flat()) child.remove();

  let place = old.firstChild;
  for (const child of children) {
    // A moved element loses its state, so text moves out of its way.
    if (child instanceof Element) while (place && !(place instanceof Element)) place = place.nextSibling;
    if (child === place) place = place.nextSibling;
    else old.insertBefore(child, place);
  }
}

/**
 * An element with an `id` and `data-keep` is left as it is, for as long as both attributes have the same values.
 * @param {Element} old @param {Element} fresh
 */
export function patch(old, fresh) {
  const focused = document.activeElement;
  const kept = [...old.querySelectorAll("[id][data-keep]")];
  const followed = [...old.querySelectorAll(".log:not([data-keep] *)")].filter((log) => log.scrollTop + log.clientHeight >= log.scrollHeight - 4);

  patchChildren(old, fresh);

  // These have another place on the page now.
  for (const element of kept.filter(({ isConnected }) => !isConnected)) {
    const counterpart = document.getElementById(element.id);
    if (counterpart && identity(counterpart) === identity(element)) counterpart.replaceWith(element);
  }
  if (focused && focused !== document.activeElement) {
    const isSame = (/** @type {Element} */ other) => identity(other) === identity(focused) && other.getAttribute("href") === focused.getAttribute("href");
    const target = focused.isConnected ? focused : [...old.querySelectorAll(focused.localName)].find(isSame);
    if (target instanceof HTMLElement || target instanceof SVGElement) target.focus({ preventScroll: true });
  }
  for (const log of followed) log.scrollTop = log.scrollHeight;
}
