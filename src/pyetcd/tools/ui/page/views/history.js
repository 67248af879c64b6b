// The versions of a key that are not compacted, newest first, each with what it changed.

import { call, session, steps } from "../api.js";
import { fill, h } from "../dom.js";
import { putBack } from "../editing.js";
import { size } from "../format.js";
import { COST, authorsOf } from "../past.js";
import { diffBlock } from "../values.js";
import { badge, button, card, changeBadge, empty, notice, writeButton } from "../widgets.js";
import { loader } from "../work.js";

const VERSIONS_PER_LOAD = 20;
const UNREAD = `The history may have versions from before a deletion of this key. ${COST}`;

const inArchive = (key) =>
  session.has_archive && [" The archive may have older ones: ", h("code", "etcdctl archive log"), " lists them for ", h("code", key), ", and Undo takes their revisions."];

export function historyList(key, current, signal) {
  const [list, rest, note] = [h("div.stack"), h("div"), h("small")];
  let before = 0;
  let whole = false;

  function readAll() {
    whole = true;
    fill(rest, loader(signal, load));
  }

  async function load({ signal }) {
    const places = new Map(); // for the author of each revision
    const hasMore = await loadVersions(places, signal);
    const changes = [...places.keys()].map((revision) => [key, revision]);
    const texts = changes.length ? await authorsOf(changes, note, signal) : [];
    [...places.values()].forEach((place, at) => fill(place, texts[at]));
    return hasMore;
  }

  async function loadVersions(places, signal) {
    for await (const version of steps("history", { key, before, limit: VERSIONS_PER_LOAD, whole }, signal)) {
      if (version.needs_scan) return void fill(rest, notice("plain", UNREAD, button("Read all history", readAll)));
      places.set(version.revision, h("small"));
      list.append(versionCard(key, version, current, places.get(version.revision)));
      if (version.cut) return void list.append(notice("plain", ["Older versions have been compacted.", inArchive(key)]));
      before = version.revision;
    }
    if (!before) list.append(h("div.card", empty("The cluster has no version of this key.", inArchive(key))));
    return places.size === VERSIONS_PER_LOAD;
  }

  return [list, fill(rest, loader(signal, load)), note];
}

function versionCard(key, version, current, author) {
  const { revision } = version;
  const ask = async () => putBack(await call("get", { key, revision: version.read_at }), current);
  const restore = version.restorable && writeButton("Put back", ask, { label: `Put back revision ${revision}` });
  return card(
    h(
      "span.row",
      `Revision ${revision}`,
      changeBadge(version.change),
      version.size !== null && h("small.optional", size(version.size)),
      author,
    ),
    revision === current?.mod_revision ? badge("current") : restore,
    diffBlock(version.diff, version.leases),
  );
}
