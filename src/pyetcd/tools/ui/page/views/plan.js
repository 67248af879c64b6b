// The plan of an undo or of a way back in time: what it changes and leaves out, and whose work it overwrites.

import { call, session, steps } from "../api.js";
import { dialog, showDiff } from "../dialogs.js";
import { fill, h } from "../dom.js";
import { number, plural } from "../format.js";
import { scope } from "../prefixes.js";
import { href, reload } from "../routes.js";
import { difference } from "../values.js";
import { badge, button, card, keyLink, namedKeys, notice, option, table, tableRows } from "../widgets.js";
import { loader } from "../work.js";
import { outcome, writePlan } from "../writing.js";

const CHANGES = { create: ["comes back", "good"], update: ["changes back", "accent"], delete: ["is deleted", "bad"] };
// For each kind of row that is left out: its badge, and the rest of a sentence about one such key.
const LEFT_OUT = {
  left: ["stays", "that has changed since"],
  expired: ["lease has ended", "whose lease has ended"],
  locks: ["named like a lock", "that is named after its lease, like a lock's key"],
};

/** `action` makes the plan for `wish`, which has either `revisions` to undo or a `revision` to go back to. */
export function showPlan(body, action, wish, signal) {
  async function load({ signal: stoppable, report }) {
    let step;
    for await (step of steps(action, wish, stoppable)) report(step);
    fill(body, planCard({ ...step.result, ...wish }, body, signal));
  }
  fill(body, loader(signal, load, "Comparing"));
}

const changeCount = (counts) => Object.keys(CHANGES).reduce((sum, kind) => sum + (counts[kind] ?? 0), 0);
const revisionsName = (revisions) => `revision${/\D/.test(revisions.trim()) ? "s" : ""} ${revisions}`;

const sentence = ({ create, update, delete: remove }) =>
  [
    create && `${number(create)} to bring back`,
    update && `${number(update)} to change back`,
    remove && `${number(remove)} to delete`,
  ]
    .filter(Boolean)
    .join(", ") || "no key to change";

function differenceOf(row) {
  if (row.kind === "left") return h("span.muted", row.is_deleted ? "deleted since" : "changed since");
  return row.same ? h("span.muted", "only its lease") : difference(row);
}

function planCard(summary, body, signal) {
  const { plan, counts, rows, read_only, command, revision, revisions, from_archive } = summary;
  if (!rows) return notice("good", `There is nothing to undo ${revisions ? `of ${revisionsName(revisions)}` : `since revision ${revision}`}.`);
  const mayUndo = session.write && !read_only;
  const unticked = new Set(); // the changes are the first rows

  function checkbox({ row, kind, key }) {
    const onchange = (event) => (event.target.checked ? unticked.delete(row) : unticked.add(row));
    return kind in CHANGES && h("input", { type: "checkbox", checked: !unticked.has(row), "aria-label": `Undo ${key}`, onchange });
  }

  function tickAll(value) {
    for (let row = 0; row < changeCount(counts); row++) value ? unticked.delete(row) : unticked.add(row);
    for (const box of list.querySelectorAll("input")) box.checked = value;
  }

  const diffOf = async ({ key, row }) => showDiff(key, await call("undo_diff", { plan, row }));
  const columns = [
    mayUndo && ["Undo", checkbox, ".narrow"],
    ["Effect", ({ kind }) => badge(...(CHANGES[kind] ?? [LEFT_OUT[kind][0], "warn"])), ".narrow"],
    ["Key and its latest change", (row) => [keyLink(row.key), row.revision > 0 && h("small", `revision ${row.revision} ${row.author}`)], ".third"],
    ["Difference", differenceOf, ".wide"],
    ["", (row) => row.kind !== "left" && button("Diff", () => diffOf(row), { look: ".quiet" }), ".narrow"],
  ];
  const list = table(columns, [], ".events");
  async function load({ signal }) {
    const more = await call("undo_rows", { plan, start: list.tBodies[0].rows.length }, signal);
    list.tBodies[0].append(...tableRows(columns, more));
    return list.tBodies[0].rows.length < rows;
  }
  const why = read_only ? "Kubernetes' objects are read-only here." : "This session only reads.";
  const advice = [" To undo this, run ", h("code", command), from_archive && " with this session's archive flags"];
  const title = revisions ? `Undo ${revisionsName(revisions)}` : `Back to revision ${revision}`;
  return [
    !mayUndo && notice("accent", [why, advice]),
    leftOut(summary, "This leaves out"),
    card(
      `${title}${from_archive ? " of the archive" : ""}: ${sentence(counts)}`,
      mayUndo && [
        button("All", () => tickAll(true), { look: ".quiet" }),
        button("None", () => tickAll(false), { look: ".quiet" }),
        button("Undo", () => confirmUndo(summary, [...unticked], body), { look: ".primary", symbol: "undo" }),
      ],
      list,
      loader(signal, load),
    ),
  ];
}

/** A notice for each kind of key that is left out, which names the first of them. */
const leftOut = ({ counts, first }, lead) =>
  Object.entries(LEFT_OUT)
    .filter(([kind]) => counts[kind])
    .map(([kind, [, which]]) =>
      notice("warn", [
        counts[kind] === 1 ? `${lead} 1 key ${which}:` : `${lead} ${plural(counts[kind], "key")}, each one ${which}:`,
        first[kind].map((key) => [" ", keyLink(key)]),
        counts[kind] > first[kind].length && " …",
      ]),
    );

async function confirmUndo({ plan, phrase, prefix, one_key, revision, revisions }, unticked, body) {
  const { counts, first } = await call("undo_choice", { plan, unticked });
  const named = (what, kind) => namedKeys(what, first[kind], counts[kind]);
  const covered = one_key ? ["only the key ", h("code", prefix)] : scope(prefix);
  const own = ["only what ", revisionsName(revisions ?? ""), " did", prefix && [" under ", h("code", prefix)]];
  dialog({
    title: revisions ? `Undo ${revisionsName(revisions)}?` : `Go back to revision ${revision}?`,
    content: [
      h("p", "This covers ", revisions ? own : covered, `: ${sentence(counts)}.`),
      h("p.muted", "A key that has changed since the comparison is skipped."),
      named("To delete", "delete"),
      named("To change back", "update"),
      named("To bring back", "create"),
      named("Its lease has ended", "restorable_expired"),
      counts.restorable_expired &&
        option("expired", `Also restore ${plural(counts.restorable_expired, "key")} whose lease has ended. Such a key will never expire.`),
      named("Named after its living lease", "restorable_locks"),
      counts.restorable_locks && option("locks", "Also restore these. If one is a lock's key, others may wait until its lease ends."),
    ],
    phrase,
    confirm: "Undo",
    danger: true,
    stopped: "Stopped.",
    async run({ typed = "", expired, locks }, work) {
      const parameters = { plan, typed, unticked, restore_expired: Boolean(expired), restore_locks: Boolean(locks) };
      const written = await writePlan("undo", parameters, work);
      const takeBack = written.count > 0 && [" ", h("a", { href: href("undo", { revisions: written.revisions }) }, "Take this back")];
      const keys = plural(written.count, "key");
      const done = [revisions ? `Undid the changes of ${keys}.` : `Reverted ${keys} to revision ${revision}.`, takeBack];
      const rest = { counts: { ...counts }, first: { ...first } };
      for (const kind of [expired && "expired", locks && "locks"].filter(Boolean)) {
        rest.counts[kind] -= counts[`restorable_${kind}`];
        rest.first[kind] = first[kind].filter((key) => !first[`restorable_${kind}`].includes(key));
      }
      fill(body, outcome(written, done, button("Compare again", reload), takeBack), leftOut(rest, "Left out"));
    },
  });
}
