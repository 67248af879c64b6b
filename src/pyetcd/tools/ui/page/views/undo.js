// Undo: take back exactly one change, or put a whole prefix back to an earlier revision. Both show a plan first.

import { session, steps } from "../api.js";
import { fill, h, update } from "../dom.js";
import { plural } from "../format.js";
import { authorsOf, partOfHistory } from "../past.js";
import { rightsNotice, separator } from "../prefixes.js";
import { go, href } from "../routes.js";
import { badge, card, empty, field, form, heading, input, notice, option, select, table } from "../widgets.js";
import { loader } from "../work.js";
import { showPlan } from "./plan.js";

const SOURCES = { "": "the cluster, or else the archive", only: "only the archive" };

export function undoView({ prefix = "", revisions = "", revision = "", one_key, archived }, signal) {
  const body = h("div.stack");
  const past = { prefix, revision: Number(revision), one_key: Boolean(one_key), only_archived: Boolean(archived) };
  if (revisions) showPlan(body, "plan_undo", { prefix, revisions }, signal);
  else if (revision) showPlan(body, "plan_revert", past, signal);
  else showMoments(body, prefix, false, signal);
  const choice = revision
    ? [
        field("Back to revision", input("revision", revision, { type: "number", min: 1 })),
        option("one_key", "Only the key of this name", past.one_key),
        session.has_archive && field("Read from", select("archived", SOURCES, archived ?? "")),
      ]
    : field("Revisions to undo", input("revisions", revisions, { placeholder: "choose below" }));
  return [
    revision
      ? heading("Undo", "Go back in time: this also takes back everybody's later changes under the prefix")
      : heading("Undo", "Take back one change, and keep all later work"),
    rightsNotice(signal),
    form(".toolbar", (values) => go("undo", values), field("Prefix", input("prefix", prefix)), choice, h("button", "Show")),
    body,
    !revision && !revisions && goBackCard(prefix),
  ];
}

const goBackCard = (prefix) =>
  card(
    "Go back in time",
    h("small", "This also takes back everybody's later changes under the prefix"),
    form(
      ".toolbar.padded",
      (values) => go("undo", values),
      field("Prefix to put back", input("prefix", prefix)),
      field("Back to revision", input("revision", "", { type: "number", min: 1, required: true })),
      h("button", "Compare"),
    ),
  );

const keysOf = ({ keys, is_one_key }) => h("code", keys, !is_one_key && "*");
const revisionsOf = ({ first, last }) => (first === last ? first : `${first} to ${last}`);
const goBackLink = ({ keys, is_one_key, first }) =>
  h("a", { href: href("undo", { prefix: keys, revision: first - 1, one_key: is_one_key }) }, "Go back to before this");

function momentColumns(prefix, authors) {
  function what({ created, changed, deleted, is_one_key }) {
    const counted = (count, verb, tone) => count > 0 && badge(is_one_key ? verb : `${verb} ${plural(count, "key")}`, tone);
    return h("div.row", counted(deleted, "deleted", "bad"), counted(created, "created", "good"), counted(changed, "changed", "accent"));
  }
  const links = (moment) =>
    h("div", h("a", { href: href("undo", { prefix, revisions: moment.revisions }) }, h("b", "Undo this")), h("small", goBackLink(moment)));
  return [
    ["Revisions", revisionsOf, ".narrow.muted.optional"],
    ["What happened", what, ".narrow"],
    ["Keys", keysOf, ".wide"],
    authors.size > 0 && ["Who and when", ({ first }) => h("small", authors.get(first)), ".third"],
    ["", links, ".narrow"],
  ];
}

/** Several users may have made this series, so it is no row that could be undone as one mistake. */
const sharedSeries = (series) =>
  notice("warn", [
    `${plural(series.deleted, "key")} of `,
    keysOf(series),
    ` were deleted one by one in the revisions ${revisionsOf(series)}. Only an archive tells whether by one user. `,
    goBackLink(series),
  ]);

function showMoments(body, prefix, whole, signal) {
  const [found, rest, note] = [h("div.stack"), h("div"), h("small")];
  function show({ latest, large_deletions }, authors = new Map()) {
    const columns = momentColumns(prefix, authors);
    const large = large_deletions.filter((each) => !each.may_be_shared);
    const remark = h("small", "A busy folder shows only its latest, so give it as the prefix");
    update(
      found,
      large_deletions.filter((each) => each.may_be_shared).map(sharedSeries),
      large.length > 0 && card("Large deletions", null, table(columns, large, ".events")),
      latest.length > 0 && card("Latest changes", remark, table(columns, latest, ".events")),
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
  const archive = ["For older changes, ", h("code", "etcdctl archive log"), " gives the revisions to enter above."];
  fill(body, loader(signal, load, "Reading history"), rest, found, note, session.has_archive && h("small", archive));
}
