// Space: which prefixes hold the bytes and the keys. The figures grow while the keys are read.

import { steps } from "../api.js";
import { h, icon, update } from "../dom.js";
import { number, plural, size } from "../format.js";
import { crumbs, rightsNotice, separator } from "../prefixes.js";
import { href } from "../routes.js";
import { bar, card, empty, figures, heading, keyLink, table } from "../widgets.js";
import { loader } from "../work.js";

const TOP_KEYS = 10;

export function spaceView({ prefix = "" }, signal) {
  const body = h("div.stack");
  async function load({ signal, report }) {
    for await (const step of steps("space", { prefix, separator: separator() }, signal)) {
      report(step);
      update(body, usage(prefix, step.result));
    }
  }
  return [
    heading("Space", "Current keys and values, without their history"),
    rightsNotice(signal),
    loader(signal, load, "Reading keys"),
    body,
  ];
}

function usage(asked, { total, prefixes, most_changed, largest }) {
  const name = ({ prefix }) =>
    prefix === asked
      ? h("span.entry.muted", icon("key"), "keys at this level")
      : h("a.entry.folder", { href: href("space", { prefix }) }, icon("keys"), h("code", prefix));
  const columns = [
    ["Prefix", name],
    ["Share of bytes", (row) => bar(row.size, total.size), ".preview.optional"],
    ["Size", (row) => size(row.size), ".number"],
    ["Keys", (row) => number(row.keys), ".number"],
    ["Writes", (row) => number(row.changes), ".number.optional"],
    [
      "",
      ({ prefix }) => h("a", { href: href("keys", { prefix }), "aria-label": `Browse ${prefix}` }, "Browse"),
      ".narrow",
    ],
  ];
  const unlisted = prefixes.reduce((rest, row) => rest - row.keys, total.keys);
  const top = (title, entries, column) =>
    card(
      title,
      null,
      entries.length
        ? table([["Key", (entry) => keyLink(entry.key)], column], entries.slice(0, TOP_KEYS))
        : empty("None."),
    );
  return [
    figures(["Size", size(total.size)], ["Keys", number(total.keys)], ["Writes", number(total.changes)]),
    h(
      "section.card",
      h("header.row", crumbs("space", asked)),
      total.keys ? table(columns, prefixes) : empty("There are no keys here."),
      unlisted > 0 && h("p.padded.muted", `Smaller prefixes hold ${plural(unlisted, "more key")}.`),
    ),
    h(
      "div.columns",
      top("Most changed keys", most_changed, ["Writes", (entry) => number(entry.version), ".number"]),
      top("Largest values", largest, ["Size", (entry) => size(entry.size), ".number"]),
    ),
  ];
}
