// The dialogs that change one key. Each write names the revision that the user saw.

import { call } from "./api.js";
import { dialog } from "./dialogs.js";
import { h } from "./dom.js";
import { foldersOf } from "./prefixes.js";
import { go } from "./routes.js";
import { markedBlock, valueBlock } from "./values.js";
import { VERBATIM, card, empty, field, input, notice, select, toast } from "./widgets.js";

const EDITED_FORMS = {
  text: "Text",
  json: "JSON (checked)",
  yaml: "YAML (checked)",
  bytes: "Bytes (hexadecimal digits)",
};

const ttlField = (hint) =>
  field("Time to live in seconds", input("ttl", "", { type: "number", min: 1, max: 9e9 }), hint);

/** Write `change` over `seen`, which is null if the key did not exist. Throw a conflict if that is outdated. */
async function write(change, seen) {
  const revision = await call("save", { ...change, mod_revision: seen?.mod_revision ?? 0 });
  document.querySelectorAll("dialog").forEach((each) => each.close());
  toast(`Saved as revision ${revision}`);
  go("key", { key: change.key });
}

/** Like `write`, but a conflict opens a dialog with the three versions. */
async function save(change, original, seen = original) {
  try {
    await write(change, seen);
  } catch (error) {
    if (error.kind !== "conflict") throw error;
    showConflict(change, original, await call("get", { key: change.key }));
    return false;
  }
}

function showConflict(change, original, current) {
  const marked = ({ text }) => markedBlock(text, original?.source.text ?? "");
  const version = (title, kv) =>
    card(
      title,
      kv && h("small", `revision ${kv.mod_revision}`),
      kv ? marked(kv.source) : empty("The key does not exist."),
    );
  dialog({
    title: original ? "Someone else changed this key" : "This key already exists",
    content: [
      notice("warn", "Nothing was overwritten. Cancel to return to your version."),
      h(
        "div.columns",
        version("Original", original),
        version("Now in the cluster", current),
        card("Yours", null, marked(change)),
      ),
    ],
    confirm: "Overwrite with yours",
    danger: true,
    async run() {
      await save(change, original, current);
    },
  });
}

function editor(title, key, source, original) {
  const text = h("textarea", { rows: 14, ...VERBATIM }, source.text);
  const name = input("key", key, { required: true });
  name.setSelectionRange(key.length, key.length);
  dialog({
    title,
    content: [
      !original && field("Key", name, "Write \\xNN for any byte, and \\\\ for a backslash."),
      field("Value", text, original?.lease && "The key keeps its lease."),
      h("div.toolbar", field("Format", select("form", EDITED_FORMS, source.form)), !original && ttlField()),
    ],
    confirm: "Save",
    unsaved: () => text.value !== source.text,
    run: ({ form, ttl }) =>
      save({ ...source, key: name.value, text: text.value, form, ttl: Number(ttl) || null }, original),
  });
}

export const createKey = (key) => editor("New key", key, { form: "text", text: "" }, null);
export const editKey = (kv) => editor(`Edit ${kv.key}`, kv.key, kv.source, kv);
export const copyKey = (kv) => editor(`Copy ${kv.key}`, `${kv.key}-copy`, kv.source, null);

export const setTimeToLive = (kv) =>
  dialog({
    title: "Set a time to live",
    content: [
      h("p", h("code", kv.key), " gets a new lease, and is deleted when that expires."),
      ttlField("Leave it empty to keep the key without a lease."),
    ],
    confirm: "Save",
    run: ({ ttl }) => write({ ...kv.source, key: kv.key, ttl: Number(ttl) }, kv),
  });

export async function putBack(key, revision, current) {
  const old = await call("get", { key, revision });
  dialog({
    title: `Put back revision ${revision}?`,
    content: [
      h("p", "This value is saved as a new revision of ", h("code", key), "."),
      h("div.card", valueBlock(old.value)),
    ],
    confirm: "Put back",
    run: () => save({ ...old.source, key }, current),
  });
}

export const deleteKey = ({ key, mod_revision }) =>
  dialog({
    title: "Delete this key?",
    content: [h("code", key), h("p.muted", "Its history can put it back until the next compaction.")],
    confirm: "Delete",
    danger: true,
    async run() {
      await call("delete", { key, mod_revision });
      toast(`Deleted ${key}`);
      go("keys", { prefix: foldersOf(key).at(-1) });
    },
  });
