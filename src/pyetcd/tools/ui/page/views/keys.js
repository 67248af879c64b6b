// Keys: a tree beside the open key. Opening a key leaves the tree as it is, and so does a visit to another view.

import { call, steps } from "../api.js";
import { dialog } from "../dialogs.js";
import { fill, h } from "../dom.js";
import { createKey } from "../editing.js";
import { plural } from "../format.js";
import { crumbs, foldersOf, rightsNotice, scope, separator } from "../prefixes.js";
import { currentRoute, go, href, reload } from "../routes.js";
import { deletedKeys, keyTree, matches } from "../tree.js";
import {
  button,
  choices,
  empty,
  field,
  form,
  heading,
  input,
  namedKeys,
  option,
  select,
  toast,
  warningNotices,
  writeButton,
} from "../widgets.js";
import { download } from "../work.js";
import { keyPane } from "./key.js";

const LAYOUTS = { tree: "Tree", flat: "List", deleted: "Deleted" };
const EXPORT_FORMATS = { etcd: "etcd export (keeps any bytes)", json: "JSON", yaml: "YAML", env: "KEY=value" };

let kept; // the latest tree or flat list

const listingOf = ({ prefix = "", text = "", layout = "" }) => ({ prefix, text, layout });
const nameOf = (parameters) => JSON.stringify([listingOf(parameters), separator()]);

function listFor(parameters, leaving) {
  const listing = listingOf(parameters);
  const [name, summary] = [nameOf(listing), h("span", { role: "status" }, "…")];
  const options = {
    ...listing,
    link: (key, deleted) => href("key", { ...listing, key, deleted }),
    say: (text) => fill(summary, text),
  };
  if (listing.text || listing.layout === "deleted")
    return { name, summary, ...(listing.layout === "deleted" ? deletedKeys : matches)({ ...options, signal: leaving }) };
  if (kept?.name === name) {
    kept.refresh();
    return kept;
  }
  kept?.replaced.abort();
  const replaced = new AbortController();
  const tree = keyTree({ ...options, separator: listing.layout === "flat" ? "" : separator(), signal: replaced.signal });
  return (kept = { name, summary, replaced, ...tree });
}

export function keysView(parameters, signal, onAddress) {
  const listing = listingOf(parameters);
  const { prefix, text, layout } = listing;
  const list = listFor(parameters, signal);
  const onscroll = () => scroller.checkVisibility() && (list.scrolled = scroller.scrollTop);
  const scroller = h("div.tree", { onlisted: mark, onscroll }, list.element);
  const pane = h("div.pane");
  let key, closing;

  function mark() {
    for (const node of scroller.querySelectorAll("[data-key]")) node.ariaCurrent = node.dataset.key === key ? "true" : null;
  }

  /** The open key has changed, or has appeared or gone. */
  function onChange(kv, isNewOrGone) {
    if (isNewOrGone) return list.refresh?.();
    const node = scroller.querySelector("[aria-current] small");
    if (node && kv && list.refresh) fill(node, kv.preview);
  }

  function open(parameters) {
    closing?.abort();
    closing = new AbortController();
    key = parameters.key;
    const shown = AbortSignal.any([signal, closing.signal]);
    const address = (view, more) => href(view, { ...listing, ...more });
    const options = { key, deleted: Number(parameters.deleted), tab: currentRoute().view, address, onChange };
    fill(pane, key ? keyPane(options, shown) : h("div.card.placeholder", empty("Choose a key to see its value.")));
    pane.classList.toggle("open", Boolean(key));
    list.reveal?.(key ?? "");
    mark();
    requestAnimationFrame(() => (scroller.scrollTop = list.scrolled ?? 0));
  }

  onAddress((parameters, isReload) => {
    if (nameOf(parameters) !== list.name || (isReload && !list.refresh)) return false;
    if (isReload) list.refresh();
    onscroll();
    open(parameters);
    return true;
  });
  open(parameters);

  const isWholePrefix = !text && layout !== "deleted"; // beside other lists, these buttons would seem to act on them
  const chooseLayout = (layout) => go("keys", { prefix, layout: layout === "tree" ? "" : layout });
  return [
    heading(
      "Keys",
      list.summary,
      isWholePrefix && button("Export", () => exportKeys(prefix), { symbol: "download" }),
      isWholePrefix && writeButton("Delete keys", () => deleteKeys(prefix), { look: ".danger" }),
      writeButton("New key", () => createKey(prefix), { look: ".primary", symbol: "add" }),
    ),
    rightsNotice(signal),
    searchForm(listing),
    h(
      "div.browser",
      h(
        "section.card",
        h(
          "header.row.spread",
          text ? h("h2", layout === "deleted" ? "Deleted keys that match" : "Matches") : choices("Layout", LAYOUTS, layout || "tree", chooseLayout),
          button("", reload, { look: ".quiet", symbol: "refresh", label: "Refresh" }),
        ),
        prefix && crumbs("keys", prefix),
        scroller,
      ),
      pane,
    ),
  ];
}

function searchForm({ prefix, text, layout }) {
  function submit({ separator, ...values }) {
    localStorage.separator = separator;
    go("keys", { ...values, layout });
  }
  return form(
    ".toolbar.search",
    submit,
    field("Prefix", input("prefix", prefix)),
    field("Separator", input("separator", separator(), { class: "short", required: true })),
    field(layout === "deleted" ? "Text in deleted keys" : "Text in keys or values", input("text", text, { type: "search" })),
    h("button", "Search"),
  );
}

function exportKeys(prefix) {
  const leased = option("leased", "Include leased keys", true);
  const format = select("format", EXPORT_FORMATS);
  const binary = Object.assign(option("binary", "Leave out keys whose bytes are not text"), { hidden: true });
  format.onchange = () => (leased.control.checked = binary.hidden = format.value === "etcd"); // only it records both
  dialog({
    title: "Export keys",
    content: [
      h("p", "The file holds ", scope(prefix), ", at one revision."),
      field("Format", format),
      prefix && option("strip", "Strip the prefix"),
      leased,
      binary,
    ],
    confirm: "Download",
    stopped: "Stopped. No file was saved.",
    async run({ format, strip, leased, binary }, work) {
      const name = `keys.${format === "etcd" ? "etcd.json" : format}`;
      const parameters = { prefix, format, strip_prefix: Boolean(strip), skip_leased: !leased, skip_binary: Boolean(binary) };
      const { warnings } = await download(name, "export", parameters, work);
      if (warnings.length) dialog({ title: `Downloaded ${name}`, content: warningNotices(warnings) });
    },
  });
}

async function deleteKeys(prefix) {
  const { keys, first, restricted, revision, phrase } = await call("count_keys", { prefix });
  if (!keys) return toast("There is nothing to delete.");
  dialog({
    title: `Delete ${plural(keys, "key")}?`,
    content: [
      h("p", "This deletes ", scope(prefix), restricted && ", as far as you may read them", "."),
      namedKeys("To delete", first, keys),
    ],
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
