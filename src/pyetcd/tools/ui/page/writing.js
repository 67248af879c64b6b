// Writes a plan of many keys, for Import and Undo, and says what came of it.

import { steps } from "./api.js";
import { h } from "./dom.js";
import { plural } from "./format.js";
import { failure, keyLink, notice } from "./widgets.js";

const CONFLICTS_SHOWN = 20;

/**
 * Run an action that writes in steps. Return its `count` and `conflicts`, and the `error` if it has stopped early.
 * It throws only if nothing was written. Otherwise the plan is spent: it would take its own writes for conflicts.
 */
export async function writePlan(action, parameters, { signal, report }) {
  let written = { count: 0, conflicts: [] };
  try {
    for await (const step of steps(action, parameters, signal)) {
      written = step.result;
      report(step);
    }
    return written;
  } catch (error) {
    const isExact = ["failed", "denied", "unavailable"].includes(error.kind);
    if (isExact && !written.count) throw error;
    return { ...written, error, isExact };
  }
}

/** The notices for a result of `writePlan`. `done` is the text for a whole one. `advice` and `again` follow a stop. */
export function outcome({ count, conflicts, error, isExact }, done, again, advice) {
  const stopped = `Stopped after ${isExact ? "" : "at least "}${plural(count, "key")}.`;
  const skipped = conflicts.slice(0, CONFLICTS_SHOWN).map((key) => [" ", keyLink(key)]);
  return h(
    "div.stack",
    error ? [failure(error), notice("warn", [stopped, advice], again)] : notice("good", done),
    conflicts.length > 0 && notice("warn", [`Skipped ${plural(conflicts.length, "key")} that changed meanwhile:`, skipped]),
  );
}
