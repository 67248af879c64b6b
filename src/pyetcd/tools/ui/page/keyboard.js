// Keyboard shortcuts. Everything also works with Tab and Enter.

import { dialog } from "./dialogs.js";
import { h } from "./dom.js";
import { facts } from "./widgets.js";

const HELP = [
  ["Go to a view", "1 … 8"],
  ["Go to the search box", "/"],
  ["Next or previous row", "↓ ↑"],
  ["Open or close a folder", "→ ←"],
  ["Confirm a dialog", "Ctrl Enter"],
  ["Close a dialog", "Esc"],
  ["Show this list", "?"],
];

export const showShortcuts = () =>
  dialog({ title: "Keyboard shortcuts", content: facts(HELP.map(([what, keys]) => [what, h("kbd", keys)])) });

function neighbour({ target, key }) {
  const down = key === "ArrowDown";
  const nodes = [...document.querySelectorAll(".tree .node")].filter((node) => node.checkVisibility());
  if (nodes.includes(target) || (nodes.length && target.id === "view"))
    return nodes[nodes.indexOf(target) + (down ? 1 : -1)];
  const first = down && target.id === "view" ? target.querySelector("tbody tr") : null;
  const row = first ?? target.closest("tr")?.[down ? "nextElementSibling" : "previousElementSibling"];
  return row?.querySelector("a, button, input");
}

/** Open or close the folder that has the focus. From a key, go to its folder. */
function fold({ target, key }) {
  if (!target.matches(".tree .node")) return null;
  const folder = target.closest("details");
  if (target.matches("summary")) folder.open = key === "ArrowRight";
  return key === "ArrowLeft" && folder?.firstChild;
}

export function onShortcut(event) {
  const isTyping = event.target.matches("input:not([type=checkbox]), textarea, select");
  if (isTyping || event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog")) return;
  let next;
  if (event.key === "?") showShortcuts();
  else if (/^[1-9]$/.test(event.key)) document.querySelectorAll("#sidebar nav a")[event.key - 1]?.click();
  else if (event.key === "/") next = document.querySelector("input[type=search]");
  else if (event.key === "ArrowDown" || event.key === "ArrowUp") next = neighbour(event);
  else if (event.key === "ArrowRight" || event.key === "ArrowLeft") next = fold(event);
  if (!next) return;
  event.preventDefault();
  next.focus();
}
