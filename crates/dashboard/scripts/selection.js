// Adds "select all", Shift-click ranges and a count to the task list, which also works without them.

/** The value of the checkbox that was clicked last. */
let anchor = "";

/** @returns {HTMLInputElement[]} */
function checkboxes() {
  return [...document.querySelectorAll("input")].filter((input) => input.matches("#selection [name=task]"));
}

function update() {
  const all = document.getElementById("select-all");
  const label = document.getElementById("selection-count");
  if (!(all instanceof HTMLInputElement) || !label) return;
  const boxes = checkboxes();
  const count = boxes.filter((box) => box.checked).length;
  all.hidden = false;
  all.checked = count === boxes.length;
  all.indeterminate = count > 0 && !all.checked;
  label.textContent = `${count} selected`;
  for (const button of document.querySelectorAll("#selection-actions button")) button.toggleAttribute("disabled", count === 0);
}

document.addEventListener("click", ({ target, shiftKey }) => {
  if (!(target instanceof HTMLInputElement) || !target.closest("#selection")) return;
  let affected = checkboxes();
  if (target.id !== "select-all") {
    const ends = [affected.findIndex((box) => box.value === anchor), affected.indexOf(target)];
    affected = shiftKey && !ends.includes(-1) ? affected.slice(Math.min(...ends), Math.max(...ends) + 1) : [];
    anchor = target.value;
  }
  for (const box of affected) box.checked = target.checked;
  update();
});
document.addEventListener("dashboard:renewed", update);
// Going back restores the checkboxes after this module has run.
window.addEventListener("pageshow", update);
update();
