// Undo: choose a prefix and a moment, see what going back would change, and go back.

import { call, session, steps } from "../api.js";
import { dialog, showDiff } from "../dialogs.js";
import { fill, h, update } from "../dom.js";
import { number, plural } from "../format.js";
import { partOfHistory } from "../past.js";
import { foldersOf, rightsNotice, separator } from "../prefixes.js";
import { go, href } from "../routes.js";
import { difference } from "../values.js";
import { badge, button, card, empty, field, form, heading, input, keyLink, notice, select, table, tableRows } from "../widgets.js";
import { loader } from "../work.js";

const CONFLICTS_SHOWN = 20;
const SOURCES = { "": "the cluster, or else the archive", only: "only the archive" };
const ACTIONS = { create: ["comes back", "good"], update: ["changes back", "accent"], delete: ["is deleted", "bad"] };

export function undoView({ prefix = "", revision = "", archived }, signal) {
  const body = h("div.stack");
  if (revision) showPlan(body, { prefix, revision: Number(revision), only_archived: Boolean(archived) }, signal);
  else showMoments(body, prefix, false, signal);
  return [
    heading("Undo", "Put the keys under a prefix back as they were at an earlier moment"),
    rightsNotice(signal),
    form(
      ".toolbar",
      (values) => go("undo", values),
      field("Prefix", input("prefix", prefix)),
      field("Back to revision", input("revision", revision, { type: "number", min: 1, placeholder: "choose below" })),
      session.has_archive && field("Read from", select("archived", SOURCES, archived ?? "")),
      h("button", "Show"),
    ),
    body,
  ];
}

function momentColumns(asked) {
  function scope({ keys, is_one_key }) {
    const folder = is_one_key ? keys : (foldersOf(keys).at(-1) ?? "");
    return folder.length > asked.length ? folder : asked;
  }
  function what({ created, changed, deleted, is_one_key }) {
    const counted = (count, verb, tone) =>
      count > 0 && badge(is_one_key && count === 1 ? verb : `${verb} ${plural(count, is_one_key || verb === "changed" ? "time" : "key")}`, tone);
    return h("div.row", counted(deleted, "deleted", "bad"), counted(created, "created", "good"), counted(changed, "changed", "accent"));
  }
  const back = (moment) => href("undo", { prefix: scope(moment), revision: moment.first - 1 });
  return [
    ["Revisions", ({ first, last }) => (first === last ? first : `${first} to ${last}`), ".narrow.muted.optional"],
    ["What happened", what, ".narrow"],
    ["Keys", (moment) => h("code", moment.keys, !moment.is_one_key && "*"), ".wide"],
    ["", (moment) => h("a", { href: back(moment) }, "Go back to before this"), ".narrow"],
  ];
}

function showMoments(body, prefix, whole, signal) {
  const [found, rest] = [h("div.stack"), h("div")];
  const columns = momentColumns(prefix);
  async function load({ signal: stoppable, report }) {
    let step;
    for await (step of steps("moments", { prefix, separator: separator(), whole }, stoppable)) {
      const { latest, large_deletions } = step.result;
      report(step);
      update(
        found,
        large_deletions.length > 0 && card("Large deletions", null, table(columns, large_deletions, ".events")),
        latest.length > 0 &&
          card("Latest changes", h("small", "etcd records revisions, not times"), table(columns, latest, ".events")),
      );
    }
    if (!found.firstChild) fill(found, h("div.card", empty("No change was found under this prefix.")));
    fill(rest, partOfHistory(step.result.replayed, () => showMoments(body, prefix, true, signal)));
  }
  const archive = ["For older changes, ", h("code", "etcdctl archive log"), " gives the times and revisions."];
  fill(body, loader(signal, load, "Reading history"), rest, found, session.has_archive && h("small", archive));
}

function showPlan(body, wish, signal) {
  async function load({ signal: stoppable, report }) {
    let step;
    for await (step of steps("plan_undo", wish, stoppable)) report(step);
    fill(body, planCard({ ...step.result, ...wish }, body, signal));
  }
  fill(body, loader(signal, load, "Comparing"));
}

const countOf = ({ counts }) => Object.values(counts).reduce((sum, count) => sum + count, 0);

function planCard(summary, body, signal) {
  const { plan, counts, expired, read_only, command, revision, from_archive } = summary;
  const total = countOf(summary) + expired;
  if (!total) return notice("good", `These keys are as they were at revision ${revision}. There is nothing to undo.`);
  const diffOf = async ({ key, row }) => showDiff(key, await call("undo_diff", { plan, row }));
  const columns = [
    ["Effect", (row) => (row.expired ? badge("lease has ended", "warn") : badge(...ACTIONS[row.action])), ".narrow"],
    ["Key", (row) => keyLink(row.key), ".third"],
    ["Difference", (row) => (row.same ? h("span.muted", "only its lease") : difference(row)), ".wide"],
    ["", (row) => button("Diff", () => diffOf(row), { look: ".quiet" }), ".narrow"],
  ];
  const list = table(columns, [], ".events");
  async function load({ signal }) {
    const rows = await call("undo_rows", { plan, start: list.tBodies[0].rows.length }, signal);
    list.tBodies[0].append(...tableRows(columns, rows));
    return list.tBodies[0].rows.length < total;
  }
  const mayUndo = session.write && !read_only;
  const why = read_only ? "Kubernetes' objects are read-only here." : "This session only reads.";
  return [
    !mayUndo && notice("accent", [why, " To undo this, run ", h("code", command), from_archive && " with this session's archive flags"]),
    card(
      `Back to revision ${revision}${from_archive ? " of the archive" : ""}: ${sentence(counts) || "only keys whose leases have ended differ"}`,
      mayUndo && button("Undo", () => confirmUndo(summary, body), { look: ".primary", symbol: "undo" }),
      list,
      loader(signal, load),
    ),
  ];
}

const sentence = ({ create, update, delete: remove }) =>
  [
    create && `${number(create)} to bring back`,
    update && `${number(update)} to change back`,
    remove && `${number(remove)} to delete`,
  ]
    .filter(Boolean)
    .join(", ");

function confirmUndo({ plan, counts, expired, phrase, prefix, revision, from_revision }, body) {
  const undoThis = h("a", { href: href("undo", { prefix, revision: from_revision }) }, `go back to revision ${from_revision}`);
  dialog({
    title: `Go back to revision ${revision}?`,
    content: [
      h("p", `Keys: ${sentence(counts) || "none"}. A key that has changed since the comparison is skipped.`),
      expired > 0 &&
        h(
          "label.row.whole",
          h("input", { type: "checkbox", name: "expired" }),
          `Also restore ${plural(expired, "key")} whose lease has ended. Such a key will never expire.`,
        ),
    ],
    phrase,
    confirm: "Undo",
    danger: true,
    stopped: "Stopped. Some keys may have been written; compare again to see which.",
    async run({ typed, expired }, { signal, report }) {
      let step;
      try {
        for await (step of steps("undo", { plan, typed, restore_expired: Boolean(expired) }, signal)) report(step);
      } catch (error) {
        if (!step) throw error;
        const state = `The undo has stopped after at least ${plural(step.result.count, "key")}. Compare again to finish it, or `;
        fill(body, notice("warn", [state, undoThis, "."]));
        throw error;
      }
      const { count, conflicts } = step.result;
      const skipped = conflicts.slice(0, CONFLICTS_SHOWN).map((key) => [" ", keyLink(key)]);
      fill(
        body,
        notice("good", [`Reverted ${plural(count, "key")} to revision ${revision}. To undo this, `, undoThis, "."]),
        conflicts.length > 0 && notice("warn", [`Skipped ${plural(conflicts.length, "key")} that changed meanwhile:`, skipped]),
      );
    },
  });
}
