// Changes: live events under a prefix, newest first. A pause holds the table still, and events keep arriving.

import { steps } from "../api.js";
import { fill, h, update } from "../dom.js";
import { plural } from "../format.js";
import { rightsNotice } from "../prefixes.js";
import { go, reload } from "../routes.js";
import {
  badge,
  button,
  card,
  changeBadge,
  empty,
  failure,
  field,
  form,
  heading,
  input,
  keyLink,
  table,
  tableRows,
} from "../widgets.js";
import { every } from "../work.js";

const EVENTS_MAX = 500;
const DRAW_MS = 200;

const COLUMNS = [
  ["Seen", (event) => event.time, ".narrow.muted.optional"],
  ["Change", (event) => changeBadge(event.change), ".narrow"],
  ["Key", (event) => keyLink(event.key, event.change === "delete" ? "history" : "key")],
  ["Value", (event) => h("code", event.preview), ".preview.optional"],
  ["Revision", (event) => event.revision, ".number.narrow.optional"],
];

const latest = (...lists) => lists.flat().slice(-EVENTS_MAX);

export function changesView({ prefix = "" }, signal) {
  const list = table(COLUMNS);
  const body = list.tBodies[0];
  const [state, problem, nothing] = [h("div.row"), h("div"), empty("Waiting for changes…")];
  const filter = input("filter", "", { type: "search", oninput: refilter });
  const pause = button("Pause", togglePause);
  const matches = (event) => `${event.key} ${event.preview}`.toLowerCase().includes(filter.value.toLowerCase());
  let recent = []; // whatever the filter says
  let undrawn = [];
  let frozen = null; // `recent` at the start of a pause
  let count = 0;
  let connection = ["Connecting"];

  function togglePause() {
    draw();
    frozen = frozen ? null : recent;
    fill(pause, frozen ? "Resume" : "Pause");
  }

  function refilter() {
    const shown = frozen ?? recent;
    fill(body, tableRows(COLUMNS, shown.filter(matches).reverse()));
    undrawn = recent.filter((event) => !shown.includes(event) && matches(event));
  }

  function draw() {
    if (!frozen) body.prepend(...tableRows(COLUMNS, undrawn.splice(0).reverse()));
    while (body.rows.length > EVENTS_MAX) body.lastChild.remove();
    list.hidden = !(nothing.hidden = body.rows.length > 0);
    update(state, h("small", plural(count, "event")), frozen ? badge("Paused", "warn") : badge(...connection));
  }

  async function listen() {
    for await (const batch of steps("changes", { prefix }, signal)) {
      const time = new Date().toTimeString().slice(0, 8);
      const events = batch.map((event) => ({ ...event, time }));
      connection = ["Live", "good"];
      count += events.length;
      recent = latest(recent, events);
      undrawn = latest(undrawn, events.filter(matches));
    }
  }

  listen().catch((error) => {
    connection = ["Ended", "bad"];
    fill(problem, failure(error, button("Try again", reload)));
  });
  every(DRAW_MS, signal, draw);
  return [
    heading("Changes", `The latest ${EVENTS_MAX} events since you opened this view`, pause),
    rightsNotice(signal),
    form(
      ".toolbar",
      ({ prefix }) => go("changes", { prefix }),
      field("Prefix", input("prefix", prefix)),
      h("button", "Watch"),
      field("Filter", filter),
    ),
    problem,
    card("Events", state, list, nothing),
  ];
}
