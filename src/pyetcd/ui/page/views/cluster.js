// Cluster: the members, their load and their maintenance.

import { call } from "../api.js";
import { dialog } from "../dialogs.js";
import { h, svg, update } from "../dom.js";
import { number, plural, size } from "../format.js";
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
import { download, every } from "../work.js";

const POLL_MS = 1000;
const SAMPLES_MAX = 120;
const ROLE_TONES = { leader: "accent", "no leader": "warn", unreachable: "bad" };

const isUp = (member) => member.role !== "unreachable";
const nameOf = (member) => member.name || member.id;
const milliseconds = (seconds) => (seconds == null ? "–" : `${(seconds * 1000).toFixed(1)} ms`);

const COLUMNS = [
  ["Member", (member) => h("div", h("b", nameOf(member)), h("small", member.endpoint), h("small", member.id))],
  ["Role", (member) => badge(member.role, ROLE_TONES[member.role])],
  ["Version", (member) => member.version || "–"],
  [
    "Database",
    ({ db_size, db_size_in_use: used }) =>
      db_size ? h("div", size(db_size), bar(used, db_size), h("small", `${size(used)} in use`)) : "–",
  ],
  ["Raft lag", (member) => number(member.raft_lag), ".number"],
  ["Read", (member) => milliseconds(member.read_seconds), ".number"],
  ["Fsync", (member) => milliseconds(member.fsync_seconds), ".number"],
  ["", (member) => isUp(member) && memberActions(member)],
];

export function clusterView(_, signal) {
  const samples = [];
  const problem = h("div");
  const body = h("div.stack", heading("Cluster"), empty("Loading…"));
  every(POLL_MS, signal, async () => {
    try {
      samples.push(await call("overview", {}, signal));
      samples.splice(0, samples.length - SAMPLES_MAX);
      update(body, overview(samples));
      update(problem);
    } catch (error) {
      update(problem, failure(error));
      update(body, samples.length ? overview(samples, "Unknown") : heading("Cluster"));
    }
  });
  return [problem, body];
}

function healthOf({ leader, members, alarms }) {
  if (!leader) return "Unavailable";
  return members.every(isUp) && !alarms.length ? "Healthy" : "Degraded";
}

function overview(samples, health = healthOf(samples.at(-1))) {
  const { cluster_id, leader, term, revision, alarms, members } = samples.at(-1);
  const up = members.filter(isUp);
  const leading = members.find((member) => leader && member.id === leader);
  const largest = up.toSorted((a, b) => b.db_size - a.db_size)[0];

  return [
    heading(
      "Cluster",
      cluster_id && `ID ${cluster_id}`,
      writeButton("Compact", () => compact(samples.at(-1).revision)),
      button("Save snapshot", () => snapshot(samples.at(-1)), { symbol: "download" }),
    ),
    h(
      "div.stack",
      alarms.length > 0 && notice("bad", `Alarm: ${alarms.join(", ")}`, writeButton("Disarm", disarm)),
      members.map((member) => member.error && notice("warn", `${nameOf(member) ?? member.endpoint}: ${member.error}`)),
    ),
    figures(
      [
        "Status",
        h(`span.health.${health.toLowerCase()}`, health),
        `${up.length} of ${plural(members.length, "member")} up, ${plural(alarms.length, "alarm")}`,
      ],
      ["Leader", leading ? nameOf(leading) : "None", `term ${number(term)}`],
      ["Revision", revision, "of the latest change"],
      [
        "Database",
        size(largest?.db_size),
        largest?.quota ? `of a ${size(largest.quota)} quota` : "on the largest member",
      ],
    ),
    card("Members", null, h("div.scrolls", table(COLUMNS, members, ".stacked"))),
    h(
      "div.columns",
      chart(
        "Puts per second",
        samples.map((each) => each.puts_per_second),
      ),
      chart(
        "Reads per second",
        samples.map((each) => each.reads_per_second),
      ),
    ),
  ];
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

// `update` keeps an equal button with its old handler, so the element names the member.
const memberActions = (member) =>
  h(
    "div.row.end",
    { "data-member": `${member.id} ${member.role}` },
    member.role === "follower" && writeButton("Make leader", () => moveLeader(member)),
    writeButton("Defragment", () => defragment(member)),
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
    run: ({ revision }) =>
      call("compact", { revision: Number(revision) }).then(() => toast(`Compacted up to revision ${revision}`)),
  });

const disarm = () =>
  dialog({
    title: "Disarm all alarms?",
    content: h("p", "An alarm returns if its cause remains. For NOSPACE, compact and defragment first."),
    confirm: "Disarm",
    run: () => call("disarm").then(() => toast("Disarmed")),
  });

function snapshot({ members, leader }) {
  const names = Object.fromEntries(members.filter(isUp).map((member) => [member.id, nameOf(member)]));
  const fileName = `snapshot-${new Date().toISOString().replace(/[-:]|\.\d+/g, "")}.db`;
  dialog({
    title: "Save a snapshot",
    content: [
      h("p", "The file holds the whole database, for ", h("code", "etcdutl snapshot restore"), "."),
      field("From member", select("member", names, leader)),
    ],
    confirm: "Download",
    stopped: "Stopped. No file was saved.",
    run: (values, work) => download(fileName, "snapshot", values, work, size),
  });
}
