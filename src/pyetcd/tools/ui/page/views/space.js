// Space: what fills the database. The figures grow while the keys are read.

import { call, steps } from "../api.js";
import { fill, h, icon, update } from "../dom.js";
import { number, percent, plural, size } from "../format.js";
import { partOfHistory } from "../past.js";
import { crumbs, rightsNotice, separator } from "../prefixes.js";
import { onPulse, pulse } from "../pulse.js";
import { href } from "../routes.js";
import { bar, card, empty, heading, keyLink, notice, table } from "../widgets.js";
import { every, loader } from "../work.js";

const TOP_KEYS = 10;
const NEARLY_FULL = 0.8;
const NOTABLE_BYTES = 100_000; // even an empty database has some free pages
const LIMITS_POLL_MS = 3000;

const taken = (row) => row.size + row.history;

export function spaceView({ prefix = "" }, signal) {
  const [progress, basis, body] = [h("div"), h("div"), h("div.stack")];
  function read(whole) {
    async function load({ signal, report }) {
      let step;
      for await (step of steps("space", { prefix, separator: separator(), whole }, signal)) {
        const { replayed } = step.result;
        report(step);
        update(body, replayed && usage(prefix, step.result, false));
      }
      const { replayed } = step.result;
      update(body, usage(prefix, step.result, true));
      if (replayed.after > replayed.oldest) fill(basis, partOfHistory(replayed, () => read(true), "History is estimated from"));
    }
    fill(basis);
    fill(progress, loader(signal, load, "Reading history and keys"));
  }
  read(false);
  return [heading("Space", "What fills the database"), alarmNotice(signal), rightsNotice(signal), limitsCard(signal), progress, basis, body];
}

/** The keys' loader reports a cluster that does not answer, so a failure here shows nothing. */
function limitsCard(signal) {
  const place = h("div");
  const lines = (sentences) => h("div.stack.padded", sentences.map((sentence) => h("p", sentence)));
  const show = (sentences) => update(place, sentences.length > 0 && card("Limits", null, lines(sentences)));
  every(LIMITS_POLL_MS, signal, () => call("limits", {}, signal).then(show, () => {}));
  return place;
}

function alarmNotice(signal) {
  const place = h("div");
  const cluster = h("a", { href: href("cluster") }, "Cluster");
  const shown = notice("bad", ["The alarm NOSPACE stops writes. Free space, and then disarm it in ", cluster, "."]);
  onPulse(signal, () => {
    const isRaised = pulse.samples.at(-1)?.alarms.some((alarm) => alarm.includes("NOSPACE"));
    if (isRaised !== place.hasChildNodes()) fill(place, isRaised && shown);
  });
  return place;
}

function verdict({ prefixes: [first], total, database }) {
  const [most, sentence] = [
    [database.free, "Free pages take the most, SIZE. A defragmentation of this member returns them."],
    [database.tombstones, "The tombstones of a deletion take the most, SIZE. A compaction at a later revision frees them."],
    [database.leases, "Leases take the most, SIZE."],
  ].reduce((one, other) => (other[0] > one[0] ? other : one));
  if (!total.prefix && most > Math.max(taken(total), NOTABLE_BYTES)) return sentence.replace("SIZE", size(most));
  if (!first || !taken(first)) return "No key takes any space here.";
  const mostly = first.history > first.size ? "history, which a compaction frees" : "current values";
  const share = `${size(taken(first))} of ${size(taken(total))}`;
  const name = first.prefix === total.prefix ? "The keys at this level take" : [h("code", first.prefix), " takes"];
  return [name, ` the most, ${share}, and that is mostly ${mostly}.`];
}

/** Until all keys are read, nobody knows how much is overhead. */
function fileCard(found, isComplete) {
  const { total, database, restricted } = found;
  if (!database) return card("Database", null, empty("Your etcd user may not ask for the size of the database."));
  const { size: bytes, quota, free, other, tombstones, leases, member } = database;
  const hasAllKeys = !total.prefix && !restricted;
  const parts = [
    ["current", "Current values", total.size, plural(total.keys, "key")],
    ["history", "History", total.history, "a compaction frees it"],
    tombstones > 0 && ["history", "Tombstones", tombstones, "a later compaction frees them"],
    leases > 0 && ["other", "Leases", leases, "without their keys"],
    isComplete
      ? ["other", hasAllKeys ? "Overhead" : "Other keys", other, hasAllKeys ? "of pages and users" : "and overhead"]
      : ["other", "Not read yet", other, "and overhead"],
    ["free", "Free pages", free, "a defragmentation returns them"],
  ].filter(Boolean);
  const shares = Object.entries(Object.groupBy(parts, ([look]) => look)).map(([look, some]) => [look, some.reduce((sum, each) => sum + each[2], 0)]);
  const others = (pulse.samples.at(-1)?.members ?? []).filter((each) => each.name !== member && each.db_size);
  const ofQuota = quota ? `${percent(bytes, quota)} of the quota of ${size(quota)}` : "The member does not tell its quota";
  return card(
    `Database${member && ` of ${member}`}: ${size(bytes)}`,
    h(`div.quota${bytes > NEARLY_FULL * quota && quota ? ".full" : ""}`, h("small", ofQuota), quota && bar(bytes, quota)),
    h(
      "div.stack.padded.file",
      isComplete && h("p", verdict(found)),
      bar(Object.fromEntries(shares), bytes),
      h(
        "dl.legend",
        parts.map(([look, name, part, detail]) =>
          h("div", h("dt", h(`span.dot.${look}`), name), h("dd", size(part), h("small", detail))),
        ),
      ),
      others.length > 0 && h("small", `Each member has its own file. ${others.map((each) => `${each.name}: ${size(each.db_size)}`).join(", ")}.`),
    ),
  );
}

function usage(asked, found, isComplete) {
  const { total, prefixes, most_history, most_changed, largest } = found;
  const name = ({ prefix }) =>
    prefix === asked
      ? h("span.entry.muted", icon("key"), "keys at this level")
      : h("a.entry.folder", { href: href("space", { prefix }) }, icon("keys"), h("code", prefix));
  const browse = ({ prefix, keys }) =>
    h("a", { href: href("keys", { prefix, layout: !keys && "deleted" }), "aria-label": `Browse ${prefix}` }, "Browse");
  const columns = [
    ["Prefix", name],
    ["Share", (row) => bar({ current: row.size, history: row.history }, taken(total)), ".preview.optional"],
    ["Current", (row) => size(row.size), ".number"],
    ["History", (row) => size(row.history), ".number"],
    ["Keys", (row) => number(row.keys), ".number.optional"],
    ["", browse, ".narrow.optional"],
  ];
  const unlisted = prefixes.reduce((rest, row) => rest - row.keys, total.keys);
  const top = (title, entries, column) =>
    card(
      title,
      null,
      entries.length ? table([["Key", (entry) => keyLink(entry.key)], column], entries.slice(0, TOP_KEYS)) : empty("None."),
    );
  return [
    fileCard(found, isComplete),
    h(
      "section.card",
      h("header.row", crumbs("space", asked)),
      prefixes.length ? table(columns, prefixes) : empty("There are no keys here."),
      unlisted > 0 && h("p.padded.muted", `Smaller prefixes hold ${plural(unlisted, "more key")}.`),
    ),
    h(
      "div.columns",
      top("Most history", most_history, ["History", (entry) => size(entry.history), ".number"]),
      top("Largest values", largest, ["Size", (entry) => size(entry.size), ".number"]),
      top("Most changed", most_changed.filter((entry) => entry.version > 1), ["Writes", (entry) => number(entry.version), ".number"]),
    ),
  ];
}
