// Modal dialogs. The browser's <dialog> holds the focus, and returns it afterwards.

import { fill, h } from "./dom.js";
import { diffBlock } from "./values.js";
import { button, failure, field, form, input, notice } from "./widgets.js";
import { withProgress } from "./work.js";

/**
 * Open a dialog. Without `run`, it only shows `content`.
 *
 * `run(values, { signal, report })` is called when the user presses `confirm`. If it throws or returns false, the
 * dialog stays open with what was typed. `phrase` must be typed first, and arrives as `values.typed`.
 * `stopped` makes the work stoppable, and is shown after a stop. `unsaved()` says whether closing would lose work.
 * `other` is [text, run] for a second way to confirm.
 */
export function dialog({ title, content, confirm, run, danger, phrase, stopped, unsaved, other }) {
  const closed = new AbortController();
  const status = h("div");
  const submit = run && h(`button.primary${danger ? ".danger" : ""}`, { disabled: Boolean(phrase), onclick }, confirm);
  const cancel = button(run ? "Cancel" : "Close", () => mayClose() && element.close());
  const mayClose = () => !unsaved?.() || window.confirm("Discard your changes?");
  const oninput = (event) => (submit.disabled = event.target.value !== phrase);

  // A confirmation may open the next dialog, so neither a double click nor a held key may confirm that one too.
  function onclick(event) {
    if (event.detail > 1) event.preventDefault();
  }

  // The page handles Esc itself, because a browser lets it refuse only every other request to close a dialog.
  function onkeydown(event) {
    if (event.isComposing || element !== [...document.querySelectorAll("dialog[open]")].at(-1)) return;
    const isShortcut = event.key === "Enter" && (event.ctrlKey || event.metaKey);
    if (isShortcut || event.key === "Escape") {
      event.preventDefault();
      if (!event.repeat) (isShortcut ? submit : cancel)?.click();
    } else if (event.key === "Enter" && event.repeat && !event.target.matches("textarea")) event.preventDefault();
  }

  async function onSubmit(values, chosen = run) {
    if (submit.ariaBusy) return;
    submit.ariaBusy = cancel.disabled = true; // closing would not take back a request that was sent
    try {
      const options = { label: "Working", stoppable: Boolean(stopped) };
      const outcome = await withProgress(status, closed.signal, (work) => chosen(values, work), options);
      if (outcome !== false) element.close();
    } catch (error) {
      fill(status, failure(error) || notice("warn", stopped));
    }
    submit.ariaBusy = null;
    cancel.disabled = false;
  }

  const element = h(
    "dialog",
    {
      "aria-label": title,
      closedby: "none",
      onclose() {
        closed.abort();
        element.remove();
      },
    },
    form(
      ".stack",
      onSubmit,
      h("h2", title),
      content,
      phrase && field(["Type ", h("code", phrase), " to confirm"], input("typed", "", { oninput })),
      status,
      h("div.row.end", cancel, other && button(other[0], () => onSubmit({}, other[1]), { look: ".danger" }), submit),
    ),
  );
  addEventListener("keydown", onkeydown, { signal: closed.signal });
  addEventListener("beforeunload", (event) => unsaved?.() && event.preventDefault(), { signal: closed.signal });
  document.body.appendChild(element).showModal();
  return element;
}

export const showDiff = (title, diff) => dialog({ title, content: h("div.card", diffBlock(diff)) });
