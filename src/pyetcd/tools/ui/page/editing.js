// The dialogs that change one key. Each write names the revision that the user saw.

import { call } from "./api.js";
import { dialog } from "./dialogs.js";
import { h } from "./dom.js";
import { valueEditor } from "./editor.js";
import { duration } from "./format.js";
import { currentRoute, go } from "./routes.js";
import { diffBlock, valueBlock } from "./values.js";
import { card, field, input, notice, toast } from "./widgets.js";

const ttlField = (required = false) =>
  field("Time to live in seconds", input("ttl", "", { type: "number", min: 1, max: 9e9, required }));

/** Show a key beside the list that is open. */
const showKey = (key, deleted) => go("key", { ...currentRoute().parameters, key, deleted });

/**
 * A key that comes back must not silently outlive its lease. Return what a dialog says about the lease of `old`,
 * and a function from the dialog's values to the options of the write.
 */
async function returningLease(old) {
  if (!old?.lease) return [null, () => ({})];
  const info = await call("lease", { id: old.lease });
  if (info) {
    const words = `It gets its lease back, and expires with it. The lease has ${duration(info.ttl)} left.`;
    return [notice("accent", words), () => ({ lease: old.lease })];
  }
  const warning = notice("warn", "This key had a lease, which has ended. Without a time to live, it will never expire.");
  return [[warning, ttlField()], ({ ttl }) => ({ ttl: Number(ttl) || null })];
}

/** Write `change` over `seen`, which is null if the key did not exist. Throw a conflict if that is outdated. */
async function write({ source, ...change }, seen) {
  const revision = await call("save", { ...source, ...change, mod_revision: seen?.mod_revision ?? 0 });
  document.querySelectorAll("dialog").forEach((each) => each.close());
  toast(`Saved as revision ${revision}`);
  showKey(change.key);
}

/** Like `write`, but a conflict opens a dialog. `original` is the version that the user's edit started from. */
async function save(change, original, seen = original) {
  try {
    await write(change, seen);
  } catch (error) {
    if (error.kind !== "conflict") throw error;
    await showConflict(change, original);
    return false;
  }
}

/** Say what becomes of the lease of `current` when `change` is written over it. */
function fateOfLease({ ttl, lease }, current) {
  if (!current?.lease) return null;
  const fate = ttl || lease ? ". Your version takes the key off that lease." : ". Your version keeps it, and expires with it.";
  return notice("warn", ["The key has the lease ", h("code", current.lease), fate]);
}

async function showConflict(change, original) {
  const question = { key: change.key, original: original?.source ?? null, yours: change.source };
  const { current, theirs, yours, merged } = await call("conflict", question);
  const [aboutLease, leaseOptions] = await returningLease(!current && original);
  const overwrite = async (values) => void (await save({ ...change, ...leaseOptions(values) }, original, current));
  const saveBoth = async () => void (await save({ ...change, source: merged.source }, current));
  const leases = [original, current].filter(Boolean).map((kv) => kv.lease);
  const clashes = merged?.clashes.map((path, index) => [index > 0 && ", ", h("code", path)]) ?? [];
  const hasExpired = !current && original?.lease && !(await call("lease", { id: original.lease }));
  const whatHappened = hasExpired ? "This key is gone, and its lease has ended" : `Someone else ${current ? "changed" : "deleted"} this key`;
  dialog({
    title: original ? whatHappened : "This key already exists",
    content: [
      notice("warn", "Nothing was overwritten. Cancel to return to your version."),
      h(
        "div.columns",
        card(hasExpired ? "What is gone" : "Their change", current && h("small", `revision ${current.mod_revision}`), diffBlock(theirs, leases)),
        card("Your change", null, diffBlock(yours)),
        merged && card("Both together", null, diffBlock(merged.diff)),
      ),
      clashes.length > 0 && notice("warn", ["You both changed ", clashes, ". Saving both takes your value there."]),
      aboutLease ?? fateOfLease(change, current),
    ],
    ...(merged
      ? { confirm: "Save both changes", run: saveBoth, other: ["Overwrite with yours", overwrite] }
      : { confirm: "Overwrite with yours", run: overwrite, danger: true }),
  });
}

function editor(title, key, source, original, ttlHint) {
  const value = valueEditor(source, original?.lease && "The key keeps its lease.");
  const name = input("key", key, { required: true });
  name.setSelectionRange(key.length, key.length);
  dialog({
    title,
    content: [
      !original && field("Key", name, "Write \\xNN for any byte, and \\\\ for a backslash."),
      value.element,
      h("div.toolbar.compact", value.controls, !original && ttlField()),
      ttlHint && notice("warn", ttlHint),
    ],
    confirm: "Save",
    unsaved: () => value.source().text !== source.text,
    async run({ ttl }) {
      await value.settled();
      return save({ key: name.value, source: value.source(), ttl: Number(ttl) || null }, original);
    },
  });
}

const COPY_OF_LEASED = "The original has a lease. Without a time to live, the copy will never expire.";

export const createKey = (key) => editor("New key", key, { form: "text", text: "", crlf: false, gap: null }, null);
export const editKey = (kv) => editor(`Edit ${kv.key}`, kv.key, kv.source, kv);
export const copyKey = (kv) => editor(`Copy ${kv.key}`, `${kv.key}-copy`, kv.source, null, kv.lease && COPY_OF_LEASED);

export const setTimeToLive = (kv) =>
  dialog({
    title: "Set a time to live",
    content: [
      h("p", h("code", kv.key), " gets a new lease, and is deleted when that expires."),
      ttlField(true),
    ],
    confirm: "Save",
    run: ({ ttl }) => write({ key: kv.key, source: kv.source, ttl: Number(ttl) }, kv),
    other: kv.lease && ["Keep for ever", () => write({ key: kv.key, source: kv.source, ttl: 0 }, kv)],
  });

/** Save the value of the version `old` over `current`, which is null if the key is deleted. */
export async function putBack(old, current) {
  const { key } = old;
  const [aboutLease, leaseOptions] = await returningLease(!current && old);
  dialog({
    title: `Put back revision ${old.mod_revision}?`,
    content: [
      h("p", "This value is saved as a new revision of ", h("code", key), ".", current?.lease && " It keeps its lease."),
      h("div.card", valueBlock(old.value)),
      aboutLease,
    ],
    confirm: "Put back",
    run: (values) => save({ key, source: old.source, ...leaseOptions(values) }, current),
  });
}

export const deleteKey = ({ key, mod_revision }) =>
  dialog({
    title: "Delete this key?",
    content: [h("code", key), h("p.muted", "It can be put back until the next compaction.")],
    confirm: "Delete",
    danger: true,
    run: () => call("delete", { key, mod_revision }).then(() => toast(`Deleted ${key}`)),
  });
