// Keys: one level of the tree, a flat list, or the matches of a search. All three load on scroll.

import { call, steps } from "../api.js";
import { dialog } from "../dialogs.js";
import { fill, h, icon } from "../dom.js";
import { createKey } from "../editing.js";
import { number, plural, size } from "../format.js";
import { crumbs, foldersOf, rightsNotice, separator } from "../prefixes.js";
import { go, href } from "../routes.js";
import {
  badge,
  button,
  choices,
  empty,
  field,
  form,
  heading,
  input,
  select,
  table,
  tableRows,
  toast,
  writeButton,
} from "../widgets.js";
import { download, loader } from "../work.js";

const MATCHES_PER_LOAD = 100;
const EXPORT_FORMATS = { etcd: "etcd export (keeps any bytes)", json: "JSON", yaml: "YAML", env: "KEY=value" };

export function keysView({ prefix = "", text = "", layout = "tree" }, signal) {
  const isTree = layout === "tree" && !text;
  const columns = columnsFor(isTree ? (foldersOf(prefix).at(-1) ?? "") : "");
  const list = Object.assign(table(columns), { hidden: true });
  const summary = h("span", { role: "status" }, "…");
  const { rows } = list.tBodies[0];
  let start = "";

  function add(entries) {
    list.tBodies[0].append(...tableRows(columns, entries));
    list.hidden = !rows.length;
  }

  async function loadPage({ signal }) {
    const page = await call("list_keys", { prefix, separator: isTree ? separator() : "", start }, signal);
    add(page.entries);
    fill(summary, plural(page.total, "key"));
    if (!page.total) list.after(empty(prefix ? "No key has this prefix." : "There are no keys yet."));
    start = page.next;
    return start !== null;
  }

  async function loadMatches({ signal, report }) {
    const enough = rows.length + MATCHES_PER_LOAD;
    for await (const step of steps("search", { prefix, text, start }, signal)) {
      const matches = step.result.slice(0, enough - rows.length);
      report(step);
      add(matches);
      fill(summary, `${plural(rows.length, "key")} found so far`);
      if (matches.length) start = `${matches.at(-1).key}\\x00`;
      if (rows.length === enough) return true;
    }
    fill(summary, `${plural(rows.length, "key")} found`);
    if (!rows.length) list.after(empty("No key or value contains this text."));
  }

  return [
    heading(
      "Keys",
      summary,
      // These two act on the whole prefix. Beside a search they would seem to act on its matches.
      !text && button("Export", () => exportKeys(prefix), { symbol: "download" }),
      !text && writeButton("Delete keys", () => deleteKeys(prefix), { look: ".danger" }),
      writeButton("New key", () => createKey(prefix), { look: ".primary", symbol: "add" }),
    ),
    rightsNotice(signal),
    searchForm(prefix, text, layout),
    h(
      "section.card",
      h(
        "header.row.spread",
        crumbs("keys", prefix),
        !text && choices("Layout", { tree: "Tree", flat: "List" }, layout, (layout) => go("keys", { prefix, layout })),
      ),
      list,
      text ? loader(signal, loadMatches, "Searching") : loader(signal, loadPage),
    ),
  ];
}

function columnsFor(folder) {
  function link({ key, is_folder, lease }) {
    const name = h("code", (key.startsWith(folder) && key.slice(folder.length)) || key);
    if (is_folder) return h("a.entry.folder", { href: href("keys", { prefix: key }) }, icon("keys"), name);
    return h("a.entry", { href: href("key", { key }) }, icon("key"), name, lease && badge("lease"));
  }
  return [
    ["Name", link],
    ["Size", (entry) => (entry.is_folder ? plural(entry.count, "key") : size(entry.size)), ".number.narrow"],
    ["Version", (entry) => !entry.is_folder && number(entry.version), ".number.narrow.optional"],
    ["Revision", (entry) => !entry.is_folder && entry.mod_revision, ".number.narrow.optional"],
  ];
}

function searchForm(prefix, text, layout) {
  function submit({ separator, ...values }) {
    localStorage.separator = separator;
    go("keys", { ...values, layout });
  }
  return form(
    ".toolbar",
    submit,
    field("Prefix", input("prefix", prefix)),
    field("Separator", input("separator", separator(), { class: "short", required: true })),
    field("Text in keys or values", input("text", text, { type: "search" })),
    h("button", "Search"),
  );
}

const scope = (prefix) => (prefix ? ["every key that starts with ", h("code", prefix)] : "every key");

const exportKeys = (prefix) =>
  dialog({
    title: "Export keys",
    content: [
      h("p", "The file holds ", scope(prefix), ", at one revision."),
      field("Format", select("format", EXPORT_FORMATS)),
    ],
    confirm: "Download",
    stopped: "Stopped. No file was saved.",
    run: ({ format }, work) =>
      download(`keys.${format === "etcd" ? "etcd.json" : format}`, "export", { prefix, format }, work),
  });

async function deleteKeys(prefix) {
  const { keys, revision, phrase } = await call("count_keys", { prefix });
  if (!keys) return toast("There is nothing to delete.");
  dialog({
    title: `Delete ${plural(keys, "key")}?`,
    content: h("p", "This deletes ", scope(prefix), "."),
    phrase,
    confirm: "Delete",
    danger: true,
    stopped: "Stopped. Either all of the keys were deleted or none; reload to see which.",
    async run({ typed }, { signal, report }) {
      let step;
      for await (step of steps("delete_prefix", { prefix, revision, typed }, signal)) report(step);
      toast(`Deleted ${plural(step.result, "key")}`);
      go("keys", { prefix: foldersOf(prefix).findLast((folder) => folder !== prefix) });
    },
  });
}
