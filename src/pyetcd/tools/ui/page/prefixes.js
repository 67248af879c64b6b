// Splits keys into folders, and tells a user with limited rights what they see.

import { patiently } from "./api.js";
import { fill, h } from "./dom.js";
import { href } from "./routes.js";
import { notice } from "./widgets.js";

/** The separator that the user last chose in the Keys view. */
export const separator = () => localStorage.separator || "/";

/** Return each prefix of `key` that ends with the separator. An escape such as \x00 is never split. */
export function foldersOf(key) {
  const end = separator();
  const folders = [];
  for (const { index } of key.matchAll(/\\x..|\\\\|./gsu)) {
    const isNew = index >= (folders.at(-1)?.length ?? 0);
    if (isNew && key.startsWith(end, index)) folders.push(key.slice(0, index + end.length));
  }
  return folders;
}

/** Links to `view` for each folder that leads to `key`. */
export function crumbs(view, key) {
  const link = (prefix, text) => h("a", { href: href(view, { prefix }) }, text);
  const steps = foldersOf(key).map((prefix, index, all) => [
    h("span", { "aria-hidden": true }, "›"),
    link(prefix, h("code", prefix.slice(all[index - 1]?.length))),
  ]);
  return h("nav.row.crumbs", { "aria-label": "Path" }, link("", "All keys"), steps);
}

export const scope = (prefix) => (prefix ? ["every key that starts with ", h("code", prefix)] : "every key");

/** Describe the keys that a permission covers. */
export function grantRange({ key, range_end, prefix }) {
  if (prefix === "") return "all keys";
  if (prefix) return h("span", "the prefix ", h("a", { href: href("keys", { prefix }) }, h("code", prefix)));
  if (range_end === "\\x00") return h("span", "from ", h("code", key), " on");
  return h("span", h("code", key), range_end && [" up to ", h("code", range_end)]);
}

/** A notice that appears if the user may not read every key. */
export function rightsNotice(signal) {
  const place = h("div");
  function show({ user, is_root, grants }) {
    const readable = grants.filter((grant) => grant.read);
    if (is_root || readable.some((grant) => grant.prefix === "")) return;
    const ranges = readable.map((grant, index) => [index > 0 && ", ", grantRange(grant)]);
    const rest = ranges.length ? ["only ", ranges, ". All other keys are hidden."] : "no keys.";
    fill(place, notice("accent", [user ? `User ${user}` : "You", " may read ", rest]));
  }
  patiently("rights", signal).then(show, () => {});
  return place;
}
