// Key: one value in the forms that fit it, with its revisions, its lease and its readers.

import { call } from "../api.js";
import { fill, h } from "../dom.js";
import { copyKey, createKey, deleteKey, editKey, setTimeToLive } from "../editing.js";
import { duration, number, size } from "../format.js";
import { crumbs } from "../prefixes.js";
import { href } from "../routes.js";
import { FORMS, valueBlock } from "../values.js";
import { button, card, choices, empty, facts, heading, notice, toast, writeButton } from "../widgets.js";
import { every } from "../work.js";
import { whoMay } from "./access.js";

const LEASE_POLL_MS = 1000;

/** The top of the views Key and History. */
export function keyHeading(current, key, ...actions) {
  const tab = (view, text) => h("a", { href: href(view, { key }), "aria-current": view === current && "page" }, text);
  return [
    h("div", crumbs("keys", key), heading(key, null, actions)),
    h("nav.tabs", { "aria-label": "This key" }, tab("key", "Value"), tab("history", "History")),
  ];
}

export async function keyView({ key = "" }, signal) {
  const kv = await call("get", { key }, signal);
  if (!kv) {
    return [
      keyHeading(
        "key",
        key,
        writeButton("Create", () => createKey(key), { look: ".primary", symbol: "add" }),
      ),
      h("div.card", empty("This key does not exist. If it was deleted, its history may still have it.")),
    ];
  }
  const actions = [
    writeButton("Copy", () => copyKey(kv)),
    writeButton("Time to live", () => setTimeToLive(kv)),
    writeButton("Delete", () => deleteKey(kv), { look: ".danger" }),
    writeButton("Edit", () => editKey(kv), { look: ".primary", symbol: "edit" }),
  ];
  const details = [
    ["Size", size(kv.size)],
    ["Version", number(kv.version)],
    ["Created", `revision ${kv.create_revision}`],
    ["Changed", `revision ${kv.mod_revision}`],
    ["Lease", kv.lease ? lease(kv.lease, signal) : "none"],
  ];
  return [
    keyHeading("key", key, !kv.read_only && actions),
    kv.read_only && notice("accent", "This Kubernetes object is read-only. Change it through the API server."),
    h(
      "div.with-aside",
      valueCard(kv, signal),
      h("div.stack", card("Details", null, facts(details)), card("Who has access", null, whoMay(key, signal))),
    ),
  ];
}

function valueCard({ key, value, read_at }, signal) {
  const body = h("div", valueBlock(value));
  async function choose(form) {
    ({ value } = await call("get", { key, form, revision: read_at }, signal));
    fill(body, valueBlock(value));
  }
  const forms = Object.fromEntries(value.forms.map((form) => [form, FORMS[form]]));
  const copy = () => navigator.clipboard.writeText(value.text).then(() => toast("Copied to the clipboard"));
  return h(
    "section.card",
    h(
      "header.row.spread",
      choices("Show as", forms, value.form, choose),
      button("To clipboard", copy, { look: ".quiet" }),
    ),
    body,
  );
}

function lease(id, signal) {
  const left = h("small");
  const show = (info) => fill(left, info ? `${duration(info.ttl)} left` : "expired");
  every(LEASE_POLL_MS, signal, () => call("lease", { id }, signal).then(show, () => fill(left, "time left unknown")));
  return [h("code", id), left];
}
