// Says how much of the cluster's history a result rests on, and who made its changes.

import { call } from "./api.js";
import { fill, h } from "./dom.js";
import { number } from "./format.js";
import { button, notice } from "./widgets.js";

export const COST = "Reading all of it can delay a Go member's writes.";

/** `readAll` repeats the work with the whole history. `lead` says what a part of it means for the result. */
export function partOfHistory({ oldest, after, last }, readAll, lead = "This covers") {
  if (after === oldest) return oldest > 1 && h("small.padded", `History up to revision ${oldest} has been compacted.`);
  const part = `${lead} the latest ${number(last - after)} of ${number(last - oldest)} revisions. ${COST}`;
  return notice("plain", part, button("Read all history", readAll));
}

/** Ask the archive about changes, each `[key, revision]`. Return a text for each, or none. `place` says what is missing. */
export async function authorsOf(changes, place, signal) {
  const asked = { keys: changes.map(([key]) => key), revisions: changes.map(([, revision]) => revision) };
  const { texts, note } = await call("authors", asked, signal);
  fill(place, note);
  return texts;
}
