// Changes: live events under a prefix, newest first. A pause holds the table still, and events keep arriving.
//
// The feed outlives the view, so that the user can look at a key and come back. In other views its watch rests,
// and then goes on where it has stopped.

import { call, session, sleep, steps } from "../api.js";
import { showDiff } from "../dialogs.js";
import { arrange, h, update } from "../dom.js";
import { clock, plural } from "../format.js";
import { rightsNotice } from "../prefixes.js";
import { liveBadge } from "../pulse.js";
import { go } from "../routes.js";
import { difference } from "../values.js";
import { badge, button, card, changeBadge, empty, failure, field, form, heading, input, keyLink, notice, table, tableRows } from "../widgets.js";
import { every } from "../work.js";

const EVENTS_MAX = 500;
const DRAW_MS = 200;
const IDLE_MS = 200;

const diffOf = async ({ key, revision }) => showDiff(key, await call("change_diff", { key, revision }));

const COLUMNS = [
  ["Seen", (event) => [event.time, h("small", `revision ${event.revision}`)], ".narrow.muted.optional"],
  ["Change", (event) => changeBadge(event.change), ".narrow"],
  ["Key", (event) => keyLink(event.key, event.change === "delete" && event.revision), ".third"],
  ["What changed", difference, ".wide"],
  ["", (event) => button("Diff", () => diffOf(event), { look: ".quiet" }), ".narrow"],
];

let feed; // `events` are the latest, oldest first. `frozen` has those at the start of a pause.

export const stopChanges = () => feed?.stop.abort();

/** The parameters of the address that leads back to the feed. */
export const followed = () => ({ prefix: feed?.prefix });

/** `text` is what the filter searches: all that the table shows, and both whole values. */
function arrived({ values, ...event }, time) {
  const { key, old, new: value, fields } = event;
  return { ...event, time, text: [key, old, value, ...fields.flatMap(Object.values), values].join("\n").toLowerCase() };
}

function latest(events) {
  let room = session.event_bytes_max;
  const kept = events.slice(-EVENTS_MAX);
  return kept.slice(kept.findLastIndex((event) => (room -= event.text.length) < 0) + 1);
}

async function listen(own) {
  const { signal } = (own.stop = new AbortController());
  Object.assign(own, { connected: undefined, error: undefined });
  try {
    for await (const { events, count, connected, reached } of steps("changes", { prefix: own.prefix, after: own.reached }, signal)) {
      const time = clock();
      if (count) own.events = latest([...own.events, ...events.map((event) => arrived(event, time))]);
      Object.assign(own, { connected, reached, count: own.count + count });
      if (!count) await sleep(IDLE_MS);
    }
  } catch (error) {
    if (signal.aborted) return;
    if (error.kind === "compacted") return listen(Object.assign(own, { missedUntil: clock(), reached: 0 }));
    Object.assign(own, { connected: false, error });
  }
}

function startChanges(prefix) {
  stopChanges();
  listen((feed = { prefix, since: clock(), events: [], count: 0, reached: 0, filter: "" }));
}

/** The table is drawn several times a second, so each event remembers its last verdict. */
function matches(event, wanted) {
  if (event.wanted !== wanted) Object.assign(event, { wanted, isMatch: event.text.includes(wanted) });
  return event.isMatch;
}

export function changesView({ prefix = "" }, signal) {
  if (feed?.prefix !== prefix) startChanges(prefix);
  else if (feed.stop.signal.aborted) listen(feed);
  const own = feed;
  const list = table(COLUMNS, [], ".events");
  const [state, problem, nothing] = [h("div.row"), h("div"), empty()];
  const filter = input("filter", own.filter, { type: "search", oninput: () => set({ filter: filter.value }) });
  const pause = button("Pause", () => set({ frozen: own.frozen ? null : own.events }));
  let rows = new Map(); // by event

  function set(choice) {
    Object.assign(own, choice);
    draw();
  }

  function watch({ prefix }) {
    if (own.error) stopChanges();
    go("changes", { prefix });
  }

  function draw() {
    const wanted = own.filter.toLowerCase();
    const shown = (own.frozen ?? own.events).filter((event) => matches(event, wanted));
    const before = rows;
    rows = new Map(shown.reverse().map((event) => [event, before.get(event) ?? tableRows(COLUMNS, [event])[0]]));
    arrange(list.tBodies[0], [...rows.values()]);
    list.hidden = !(nothing.hidden = rows.size > 0);
    update(nothing, own.count ? "No event matches." : "No change has been seen yet.");
    update(pause, own.frozen ? "Resume" : "Pause");
    update(state, h("small", plural(own.count, "event")), own.frozen && badge("Paused", "warn"), liveBadge(own.connected));
    const missed = `Events before ${own.missedUntil} may have been missed: they were compacted, or too many to read.`;
    update(problem, own.missedUntil && notice("warn", missed), own.error && failure(own.error, button("Start again", () => watch(own))));
  }

  every(DRAW_MS, signal, draw);
  return [
    heading("Changes", `The latest ${EVENTS_MAX} events since ${own.since}`, pause),
    rightsNotice(signal),
    form(
      ".toolbar",
      watch,
      field("Prefix", input("prefix", prefix)),
      h("button", "Watch"),
      field("Filter", filter),
    ),
    problem,
    card("Events", state, list, nothing),
  ];
}
