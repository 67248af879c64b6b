// Cluster: the members, their load and their maintenance. `care.js` adds what the doctor and the members report.

import { call } from "../api.js";
import { dialog } from "../dialogs.js";
import { h, svg, update } from "../dom.js";
import { number, percent, plural, size } from "../format.js";
import { health, isUp, onPulse, problemCount, pulse, works } from "../pulse.js";
import { href } from "../routes.js";
import {
  badge,
  bar,
  button,
  card,
  empty,
  failure,
  field,
  figures,
  heading,
  input,
  notice,
  select,
  table,
  toast,
  writeButton,
} from "../widgets.js";
import { download } from "../work.js";
import { findingsCard, reportCards } from "./care.js";

const ROLE_TONES = { leader: "accent", "no leader": "warn", down: "bad" };
const NEARLY_FULL = 0.8;

const nameOf = (member) => member.name || member.id;
const isInReach = (member) => member.role !== "unreachable";
const milliseconds = (seconds) => (seconds == null ? "–" : `${(seconds * 1000).toFixed(seconds < 0.01 ? 1 : 0)} ms`);

const COLUMNS = [
  ["Member", (member) => h("div", h("b", nameOf(member)), h("small", member.endpoint), h("small", member.id))],
  ["Role", (member) => badge(roleOf(member), ROLE_TONES[roleOf(member)])],
  ["Version", (member) => member.version || "–"],
  ["Database", database],
  ["Raft lag", (member) => number(member.raft_lag), ".number"],
  ["Read", (member) => milliseconds(member.read_seconds), ".number"],
  ["Fsync", (member) => (member.disk_hangs ? badge("disk hangs", "bad") : milliseconds(member.fsync_seconds)), ".number"],
  ["", (member) => isInReach(member) && memberActions(member)],
];

/** Of a member out of reach, this tells what the others know. */
function roleOf(member) {
  if (isInReach(member)) return member.role;
  if (!isUp(member)) return member.presence;
  if (member.is_learner) return member.is_replica ? "replica" : "learner";
  return member.id === pulse.samples.at(-1).leader ? "leader" : "follower";
}

function database({ db_size, db_size_in_use: used, quota }) {
  if (!db_size) return "–";
  return h(
    `div${quota && db_size > NEARLY_FULL * quota ? ".full" : ""}`,
    size(db_size),
    quota && bar({ current: used, free: db_size - used }, quota),
    h("small", quota && `${percent(db_size, quota)} of the quota, `, `${size(used)} in use`),
  );
}

export function clusterView(_, signal) {
  const [top, charts] = [h("div.stack"), h("div")];
  onPulse(signal, () => {
    const { samples, trouble, refusal } = pulse;
    const waiting = refusal ? failure(refusal) : !trouble && empty("Loading…");
    update(top, samples.length ? overview(samples, trouble?.isBlind) : [heading("Cluster"), waiting]);
    update(charts, samples.length > 0 && !trouble?.isBlind && rates(samples));
  });
  return [top, findingsCard(signal), charts, reportCards(signal)];
}

/** A blind page keeps the members' names, and nothing that may have changed. */
function overview(samples, isBlind) {
  const { cluster_id, leader, term, revision, alarms, members, report } = samples.at(-1);
  const unseen = members.filter((each) => each.presence === "unknown").length;
  const hung = members.filter((each) => each.disk_hangs).length;
  const idle = members.filter((each) => isUp(each) && !works(each) && !each.disk_hangs).length;
  const counts = [
    `${members.filter(works).length} of ${plural(members.length, "member")} up`,
    hung > 0 && `${hung} with a hanging disk`,
    idle > 0 && `${idle} running but not serving`,
    unseen > 0 && `${unseen} unknown`,
    plural(alarms.length, "alarm"),
  ].filter(Boolean);
  const leading = members.find((member) => leader && member.id === leader);
  const largest = members.filter(isInReach).toSorted((a, b) => b.db_size - a.db_size)[0];
  const [state, tone] = health();
  const status = (detail) => ["Status", h(`span.health.${tone}`, state), detail];
  const raised = report.findings.filter((each) => each.check === "alarms");
  const down = members.filter((each) => each.presence === "down");
  const troubled = members.filter((each) => isInReach(each) && each.problem);
  const absences = [
    ...down.map((each) => `${nameOf(each)} does not respond: ${each.error}`),
    ...troubled.map((each) => `${nameOf(each)} ${each.problem}.`),
  ];
  const unknown = ({ id, name, endpoint }) => ({ id, name, endpoint, role: "unknown" });

  if (isBlind) {
    return [
      heading("Cluster", cluster_id && `ID ${cluster_id}`),
      figures(status("no member tells its state"), ["Leader", "Unknown"], ["Revision", revision, "when last seen"]),
      card("Members", null, table(COLUMNS.slice(0, 2), members.map(unknown), ".stacked")),
    ];
  }
  return [
    heading(
      "Cluster",
      cluster_id && `ID ${cluster_id}`,
      writeButton("Compact", () => compact(samples.at(-1).revision)),
      button("Save snapshot", () => snapshot(samples.at(-1)), { symbol: "download" }),
    ),
    h(
      "div.stack",
      raised.map(({ summary }) => alarmNotice(summary)),
      absences.map((sentence) => notice("warn", sentence)),
    ),
    figures(
      status(`${counts.join(", ")}. ${problemCount(report.findings)}`),
      ["Leader", leading ? nameOf(leading) : "None", `term ${number(term)}`],
      ["Revision", revision, "of the latest change"],
      [
        "Database",
        h("a", { href: href("space") }, size(largest?.db_size)),
        largest?.quota ? `of a ${size(largest.quota)} quota` : "on the largest member",
      ],
    ),
    card("Members", null, h("div.scrolls", table(COLUMNS, members, ".stacked"))),
  ];
}

/** `update` keeps an equal button with its old handler, so its parent names the alarm. */
function alarmNotice(summary) {
  const [kind] = summary.match(/NOSPACE|CORRUPT/);
  return notice("bad", summary, h("div", { "data-alarm": kind }, writeButton("Disarm", () => disarm(kind))));
}

function rates(samples) {
  const of = (name) => samples.map((each) => each[name]);
  const { members } = samples.at(-1);
  const where = members.every(isInReach) ? "" : ` at ${members.filter(isInReach).map(nameOf).join(", ")}`;
  return h("div.columns", chart("Puts per second", of("puts_per_second")), chart(`Reads per second${where}`, of("reads_per_second")));
}

function chart(title, samples) {
  const rates = samples.filter((rate) => rate != null);
  if (rates.length < 2)
    return card(title, null, h("p.chart.empty", samples.length > 3 ? "The members report no metrics." : "Measuring…"));
  const peak = Math.max(...rates);
  const points = rates
    .map((rate, index) => [(100 * index) / (rates.length - 1), 96 - (80 * rate) / (peak || 1)])
    .join(" ");
  return card(
    title,
    [h("small", `peak ${number(peak)}, now`), h("b", number(samples.at(-1)))],
    svg(
      "svg",
      { class: "chart", viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": true },
      svg("polygon", { points: `0,100 ${points} 100,100` }),
      svg("polyline", { points }),
    ),
  );
}

const canLead = (member) => member.role === "follower" && works(member) && !member.disk_hangs;

// Only the leader can hand over its role.
const reachesLeader = () => pulse.samples.at(-1).members.some((each) => each.role === "leader");

// `update` keeps an equal button with its old handler, so the element names the member.
const memberActions = (member) =>
  h(
    "div.row.end",
    { "data-member": `${member.id} ${member.role}` },
    canLead(member) && reachesLeader() && writeButton("Make leader", () => moveLeader(member)),
    !member.disk_hangs && writeButton("Defragment", () => defragment(member)),
  );

const moveLeader = (member) =>
  dialog({
    title: `Make ${nameOf(member)} the leader?`,
    content: h("p", "Writes pause briefly while the leadership moves."),
    confirm: "Make leader",
    run: () => call("move_leader", { member: member.id }).then(() => toast(`${nameOf(member)} is the leader`)),
  });

const defragment = (member) =>
  dialog({
    title: `Defragment ${nameOf(member)}?`,
    content: h("p", "This returns unused space to the disk. The member may not serve requests until it is done."),
    confirm: "Defragment",
    stopped: "Stopped waiting. The member finishes the defragmentation on its own.",
    run: (_, { signal }) =>
      call("defragment", { member: member.id }, signal).then(() => toast(`Defragmented ${nameOf(member)}`)),
  });

const compact = (latest) =>
  dialog({
    title: "Compact the history?",
    content: [
      h("p", "Versions that were replaced before this revision are lost for good. Current values stay."),
      field("Revision", input("revision", latest, { type: "number", min: 1, max: latest, required: true })),
    ],
    confirm: "Compact",
    danger: true,
    stopped: "Stopped waiting. A defragmentation frees the history's space only once the members are done.",
    async run({ revision }, { signal }) {
      const isNew = await call("compact", { revision: Number(revision) }, signal);
      toast(isNew ? `Compacted up to revision ${revision}` : `The history before revision ${revision} was compacted already`);
    },
  });

const FREES_TOMBSTONES =
  "If the tombstones of a large deletion still fill the database, this also puts and deletes the key .pyetcd/revision, " +
  "compacts one revision further, and defragments each member.";

const disarm = (kind) =>
  dialog({
    title: `Disarm the alarm ${kind}?`,
    content: [
      h("p", "It returns if its cause remains.", kind === "NOSPACE" && " Compact and defragment first."),
      kind === "NOSPACE" && h("p.muted", FREES_TOMBSTONES),
    ],
    confirm: "Disarm",
    run: () => call("disarm", { kind }).then(() => toast(`Disarmed ${kind}`)),
  });

function snapshot({ members, leader }) {
  const stale = new Set(members.filter((member) => member.read_seconds === null).map((member) => member.id));
  const label = (member) => nameOf(member) + (stale.has(member.id) ? ", which may lack the latest writes" : "");
  const names = Object.fromEntries(members.filter(isInReach).map((member) => [member.id, label(member)]));
  const fileName = `snapshot-${new Date().toISOString().replace(/[-:]|\.\d+/g, "")}.db`;
  dialog({
    title: "Save a snapshot",
    content: [
      h("p", "The file holds the whole database, for ", h("code", "etcdutl snapshot restore"), "."),
      field("From member", select("member", names, leader)),
    ],
    confirm: "Download",
    stopped: "Stopped. No file was saved.",
    run: ({ member }, work) => download(fileName, "snapshot", { member, serializable: stale.has(member) }, work, size),
  });
}
