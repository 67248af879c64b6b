// The open key, beside the tree: its value or its history. It follows the key's changes.

import { call, sleep, steps } from "../api.js";
import { showDiff } from "../dialogs.js";
import { fill, h, update } from "../dom.js";
import { copyKey, createKey, deleteKey, editKey, putBack, setTimeToLive } from "../editing.js";
import { clock, duration, number, size } from "../format.js";
import { liveBadge, onPulse } from "../pulse.js";
import { reload } from "../routes.js";
import { FORMS, valueBlock } from "../values.js";
import { button, card, choices, empty, facts, failure, notice, toast, tryAgain, writeButton } from "../widgets.js";
import { every } from "../work.js";
import { whoMay } from "./access.js";
import { historyList } from "./history.js";

const LEASE_POLL_MS = 1000;
const FOLLOW_PAUSE_MS = 300;

/** `deleted` is the revision that deleted the key, if known. `address(view, parameters)` keeps the list. */
export function keyPane({ key, deleted, tab, address, onChange }, signal) {
  const [live, actions, problem, body] = [h("span"), h("div.row"), h("div"), h("div.stack", empty("Loading…"))];
  const content = tab === "history" ? historyTab(key, body, signal) : valueTab(key, body, actions, signal);
  let kv, connected;
  const showLive = () => update(live, liveBadge(connected));

  async function load() {
    const before = kv;
    kv = await call("get", { key }, signal);
    if (before !== undefined && before?.mod_revision === kv?.mod_revision && kv) return;
    if (before !== undefined && (before || kv)) onChange(kv, !before || !kv);
    await content(kv, before, deleted);
  }

  async function follow() {
    await load();
    for await (const step of steps("follow", { key }, signal)) {
      if (step.latest?.change === "delete") deleted = step.latest.revision;
      if (step.latest || connected === undefined) await load(); // it may have changed before the watch was set
      ({ connected } = step);
      showLive();
      await sleep(FOLLOW_PAUSE_MS);
    }
  }

  follow().catch((error) => {
    connected = false;
    showLive();
    if (kv === undefined) fill(body);
    fill(problem, failure(error, tryAgain(error, reload)));
  });
  onPulse(signal, showLive);
  const link = (view, text) =>
    h("a", { href: address(view, { key, deleted }), "aria-current": (view === "history") === (tab === "history") && "page" }, text);
  return h(
    "div.stack",
    h("a.back", { href: address("keys") }, "‹ All keys"),
    h("div.row.spread", h("div.row", h("h2.key", key), live), actions),
    h("nav.tabs", { "aria-label": "This key" }, link("key", "Value"), link("history", "History")),
    problem,
    body,
  );
}

/** A list that moved under the reader would be useless for a busy key, so it only says that it is stale. */
function historyTab(key, body, signal) {
  const stale = h("div");
  return (kv, before) => {
    if (before === undefined) fill(body, stale, historyList(key, kv, signal));
    else if (before || kv) update(stale, notice("warn", "The key has changed since this list was read.", button("Reload", reload)));
  };
}

/** Return a function that shows the key's latest state. Handlers read `kv`, because `update` keeps old buttons. */
function valueTab(key, body, actions, signal) {
  const [news, forms, text, details] = [h("div"), h("div"), h("div"), h("div")];
  const copy = () => navigator.clipboard.writeText(shown.value.text).then(() => toast("Copied to the clipboard"));
  const value = h("section.card", h("header.row.spread", forms, button("To clipboard", copy, { look: ".quiet" })), text);
  const about = h("div.columns", card("Details", null, details), card("Who has access", null, whoMay(key, signal)));
  let kv, shown, form, leaseLeft; // `shown` is `kv`, or the version before its deletion

  async function showValue(chosen) {
    if (chosen && chosen !== shown.value.form) {
      const version = shown;
      version.value = await call("show", { source: version.source, form: chosen }, signal);
      if (version !== shown) return;
    }
    form = chosen;
    const options = Object.fromEntries(shown.value.forms.map((each) => [each, FORMS[each]]));
    const scrolled = text.querySelector("pre")?.scrollTop;
    update(forms, choices("Show as", options, shown.value.form, showValue));
    fill(text, valueBlock(shown.value)).querySelector("pre")?.scrollTo(0, scrolled);
  }

  const showDetails = () =>
    update(
      details,
      facts([
        ["Size", size(kv.size)],
        ["Version", number(kv.version)],
        ["Created", `revision ${kv.create_revision}`],
        ["Changed", `revision ${kv.mod_revision}`],
        ["Lease", kv.lease ? [h("code", kv.lease), h("small", leaseLeft)] : "none"],
      ]),
    );

  every(LEASE_POLL_MS, signal, async () => {
    if (!kv?.lease) return;
    const words = (info) => (info ? `${duration(info.ttl)} left` : "expired");
    leaseLeft = await call("lease", { id: kv.lease }, signal).then(words, () => "time left unknown");
    if (kv) showDetails();
  });

  const lastChange = async () => showDiff(key, await call("change_diff", { key, revision: kv.mod_revision }));
  const action = (text, run, look, symbol) => writeButton(text, run, { look, symbol });

  function showPresent(hasChanged) {
    const changed = [`Changed at ${clock()}, in revision ${kv.mod_revision}.`, button("What changed", lastChange)];
    const readOnly = "This Kubernetes object is read-only. Change it through the API server.";
    update(news, h("div.stack", hasChanged && notice("accent", ...changed), kv.read_only && notice("plain", readOnly)));
    news.hidden = !hasChanged && !kv.read_only;
    update(
      actions,
      !kv.read_only && [
        action("Copy", () => copyKey(kv)),
        action("Time to live", () => setTimeToLive(kv)),
        action("Delete", () => deleteKey(kv), ".danger"),
        action("Edit", () => editKey(kv), ".primary", "edit"),
      ],
    );
    showDetails();
  }

  function showAbsent(deleted) {
    const words = shown
      ? `This key does not exist. It had this value until revision ${deleted} deleted it.`
      : "This key does not exist. If it was deleted, its history may still have it.";
    fill(news, notice("warn", words)).hidden = false;
    fill(
      actions,
      shown
        ? !shown.read_only && action("Put back", () => putBack(shown, null), ".primary", "undo")
        : action("Create", () => createKey(key), ".primary", "add"),
    );
  }

  const unlessCompacted = (error) => (error.kind === "compacted" ? null : Promise.reject(error));
  let absentSince;
  return async (latest, before, deleted) => {
    if (!latest && before === null && absentSince === (deleted || 0)) return;
    absentSince = deleted || 0;
    const last = !latest && deleted > 1 && (await call("get", { key, revision: deleted - 1 }, signal).catch(unlessCompacted));
    if (!latest !== !before) fill(actions); // no button may keep the handler of another
    [kv, shown] = [latest, latest ?? last];
    if (kv) showPresent(before !== undefined);
    else showAbsent(deleted);
    [value.hidden, about.hidden] = [!shown, !kv];
    if (before === undefined) fill(body, news, value, about);
    if (shown) await showValue(shown.value.forms.includes(form) && form);
  };
}
