// Undo: choose a prefix and a moment, see what going back would change, and go back.

import { call, session, steps } from "../api.js";
import { dialog, showDiff } from "../dialogs.js";
import { fill, h, update } from "../dom.js";
import { number, plural } from "../format.js";
import { authorsOf, partOfHistory } from "../past.js";
import { rightsNotice, scope, separator } from "../prefixes.js";
import { go, href, reload } from "../routes.js";
import { difference } from "../values.js";
import {
  badge,
  button,
  card,
  empty,
  field,
  form,
  heading,
  input,
  keyLink,
  namedKeys,
  notice,
  option,
  select,
  table,
  tableRows,
} from "../widgets.js";
import { loader } from "../work.js";
import { outcome, writePlan } from "../writing.js";

const LOCKS_STAY = "The keys of locks and elections stay as they are.";
const ONLY_EXPIRED = "only keys whose leases have ended differ";
const SOURCES = { "": "the cluster, or else the archive", only: "only the archive" };
const ACTIONS = { create: ["comes back", "good"], update: ["changes back", "accent"], delete: ["is deleted", "bad"] };

export function undoView({ prefix = "", revision = "", one_key, archived }, signal) {
  const body = h("div.stack");
  const wish = { prefix, revision: Number(revision), one_key: Boolean(one_key), only_archived: Boolean(archived) };
  if (revision) showPlan(body, wish, signal);
  else showMoments(body, prefix, false, signal);
  return [
    heading("Undo", "Put the keys under a prefix back as they were at an earlier moment"),
    rightsNotice(signal),
    form(
      ".toolbar",
      (values) => go("undo", values),
      field("Prefix", input("prefix", prefix)),
      field("Back to revision", input("revision", revision, { type: "number", min: 1, placeholder: "choose below" })),
      revision && option("one_key", "Only the key of this name", wish.one_key),
      session.has_archive && field("Read from", select("archived", SOURCES, archived ?? "")),
      h("button", "Show"),
    ),
    body,
  ];
}

function momentColumns(authors) {
  function what({ created, changed, deleted, is_one_key }) {
    const counted = (count, verb, tone) =>
      count > 0 && badge(is_one_key && count === 1 ? verb : `${verb} ${plural(count, is_one_key || verb === "changed" ? "time" : "key")}`, tone);
    return h("div.row", counted(deleted, "deleted", "bad"), counted(created, "created", "good"), counted(changed, "changed", "accent"));
  }
  const back = ({ keys, is_one_key, first }) => href("undo", { prefix: keys, revision: first - 1, one_key: is_one_key });
  return [
    ["Revisions", ({ first, last }) => (first === last ? first : `${first} to ${last}`), ".narrow.muted.optional"],
    ["What happened", what, ".narrow"],
    ["Keys", (moment) => h("code", moment.keys, !moment.is_one_key && "*"), ".wide"],
    authors.size > 0 && ["First change", ({ first }) => h("small", authors.get(first)), ".third"],
    ["", (moment) => h("a", { href: back(moment) }, "Go back to before this"), ".narrow"],
  ];
}

function showMoments(body, prefix, whole, signal) {
  const [found, rest, note] = [h("div.stack"), h("div"), h("small")];
  function show({ latest, large_deletions }, authors = new Map()) {
    const columns = momentColumns(authors);
    update(
      found,
      large_deletions.length > 0 && card("Large deletions", null, table(columns, large_deletions, ".events")),
      latest.length > 0 &&
        card("Latest changes", !authors.size && h("small", "etcd records revisions, not times"), table(columns, latest, ".events")),
    );
  }
  async function load({ signal: stoppable, report }) {
    let step;
    for await (step of steps("moments", { prefix, separator: separator(), whole }, stoppable)) {
      report(step);
      show(step.result);
    }
    if (!found.firstChild) fill(found, h("div.card", empty("No change was found under this prefix.")));
    fill(rest, partOfHistory(step.result.replayed, () => showMoments(body, prefix, true, signal)));
    const changes = [...step.result.large_deletions, ...step.result.latest].map((each) => [each.first_key, each.first]);
    if (!changes.length) return;
    const texts = await authorsOf(changes, note, stoppable);
    show(step.result, new Map(texts.map((text, at) => [changes[at][1], text])));
  }
  const archive = ["For older changes, ", h("code", "etcdctl archive log"), " gives the users, times and revisions."];
  fill(body, loader(signal, load, "Reading history"), rest, found, note, session.has_archive && h("small", archive));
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
  if (!total) return notice("good", `There is nothing to undo since revision ${revision}. ${LOCKS_STAY}`);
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
  const advice = command && [" To undo this, run ", h("code", command), from_archive && " with this session's archive flags"];
  return [
    !mayUndo && notice("accent", [why, advice]),
    card(
      `Back to revision ${revision}${from_archive ? " of the archive" : ""}: ${sentence(counts) || ONLY_EXPIRED}`,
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

function confirmUndo({ plan, counts, expired, first, phrase, prefix, one_key, revision, from_revision }, body) {
  const before = href("undo", { prefix, revision: from_revision, one_key });
  const undoThis = [" To undo this, ", h("a", { href: before }, `go back to revision ${from_revision}`), "."];
  const covered = one_key ? ["only the key ", h("code", prefix)] : scope(prefix);
  dialog({
    title: `Go back to revision ${revision}?`,
    content: [
      h("p", "This covers ", covered, `: ${sentence(counts) || ONLY_EXPIRED}.`),
      h("p.muted", `A key that has changed since the comparison is skipped. ${LOCKS_STAY}`),
      namedKeys("To delete", first.delete, counts.delete),
      namedKeys("To change back", first.update, counts.update),
      namedKeys("To bring back", first.create, counts.create),
      namedKeys("Its lease has ended", first.expired, expired),
      expired > 0 && option("restore", `Also restore ${plural(expired, "key")} whose lease has ended. Such a key will never expire.`),
    ],
    phrase,
    confirm: "Undo",
    danger: true,
    stopped: "Stopped.",
    async run({ typed, restore }, work) {
      const written = await writePlan("undo", { plan, typed, restore_expired: Boolean(restore) }, work);
      const done = [`Reverted ${plural(written.count, "key")} to revision ${revision}.`, undoThis];
      const leftOut = [`Left out ${plural(expired, "key")} whose lease has ended:`, first.expired.map((key) => [" ", keyLink(key)])];
      fill(
        body,
        outcome(written, done, button("Compare again", reload), undoThis),
        expired > 0 && !restore && notice("warn", [leftOut, expired > first.expired.length && " …"]),
      );
    },
  });
}
