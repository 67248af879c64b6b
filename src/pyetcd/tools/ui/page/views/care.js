// The lower half of Cluster: the doctor's findings, the heaviest clients, the archive and the autopilot.

import { call } from "../api.js";
import { h, update } from "../dom.js";
import { duration, size } from "../format.js";
import { onPulse, problemCount, pulse } from "../pulse.js";
import { badge, button, card, empty, facts, table } from "../widgets.js";
import { every } from "../work.js";

const REPORTS_MS = 3000;
const CLIENTS_MAX = 5;
const ACTIONS_MAX = 50;
const SEVERITY_TONES = { critical: "bad", warning: "warn" };

const localTime = (text) => new Date(text).toLocaleString("sv"); // this locale writes 2024-12-31 23:59:00

/** What a thorough check has found counts until the next one. */
export function findingsCard(signal) {
  const [when, body] = [h("small"), h("div")];
  onPulse(signal, () => {
    const report = !pulse.trouble?.isBlind && pulse.samples.at(-1)?.report;
    const opened = new Set([...body.querySelectorAll("details[open]")].map((each) => each.dataset.check));
    update(when, report?.thorough_at && `thorough check at ${localTime(report.thorough_at * 1000)}`);
    update(body, report ? findings(report, opened) : empty("Unknown."));
  });
  return card("Findings", [when, button("Check thoroughly", () => call("findings", { thorough: true }, signal))], body);
}

function findings({ findings, notes, unchecked }, opened) {
  const finding = ({ check, severity, summary, evidence, cure }) =>
    h(
      "details.finding",
      { "data-check": check, open: opened.has(check) && "" },
      h("summary", badge(severity, SEVERITY_TONES[severity]), h("span", summary)),
      h(
        "ul",
        evidence.map((line) => h("li", line)),
      ),
      cure.length > 0 && h("pre", cure.join("\n")),
    );
  return [
    h("p.padded.muted", problemCount(findings)),
    h("div", [...findings, ...notes].map(finding)),
    unchecked.map((sentence) => h("small.finding", sentence)),
  ];
}

export function reportCards(signal) {
  const parts = [
    ["Heaviest clients", "clients", clients],
    ["Archive", "archive", archive],
    ["Autopilot", "autopilot", autopilot],
  ].map(([title, name, draw]) => ({ title, name, draw, body: h("div", empty("Loading…")) }));
  every(REPORTS_MS, signal, async () => {
    const members = await call("reports", {}, signal).catch(() => null); // the banner says why
    for (const { name, draw, body } of parts) {
      const told = members?.filter((each) => each[name].report).map((each) => [each[name].source ?? each.name, each[name].report]);
      update(body, members ? [told.length > 0 && draw(told), missing(members, name)] : empty("Unknown."));
    }
  });
  const [first, ...others] = parts.map(({ title, body }) => card(title, null, body));
  return [first, h("div.columns.reports", others)];
}

/** A reason that holds for only some members begins with their names. */
function missing(members, name) {
  const lacking = members.filter((each) => each[name].missing);
  const sentences = [
    ...[...Map.groupBy(lacking, (each) => each[name].missing)].map(([why, some]) =>
      some.length === members.length ? why : `${some.map((each) => each.name).join(", ")}: ${why}`,
    ),
    ...members.filter((each) => each[name].problem).map((each) => `Member ${each.name} ${each[name].problem}.`),
  ];
  const lines = sentences.map((sentence) => h("p", sentence));
  return lines.length > 0 && h("div.padded.muted", lines);
}

const rowsOf = (told) => told.flatMap(([member, report]) => report.map((each) => ({ ...each, member })));

function clients(told) {
  const heaviest = rowsOf(told).toSorted((a, b) => b.weight - a.weight).filter((each, rank) => rank < CLIENTS_MAX || each.waits);
  if (!heaviest.length) return h("p.padded.muted", "No connection is heavy.");
  const traffic = (perSecond, total) => h("div", perSecond === null ? "–" : `${size(perSecond)}/s`, h("small", `${size(total)} in all`));
  const columns = [
    ["Client", (each) => h("div", h("code", each.address), h("small", `at ${each.member}`))],
    ["Sends", (each) => traffic(each.received_rate, each.received), ".number"],
    ["Receives", (each) => traffic(each.sent_rate, each.sent), ".number"],
    ["Backlog", (each) => badge(size(each.request_bytes + each.response_bytes), each.waits ? "warn" : undefined), ".number"],
  ];
  return [
    table(columns, heaviest, ".stacked"),
    h("small.padded", "A backlog is requests without an answer, and responses that the client has not read. This page is a client too."),
  ];
}

function archive(told) {
  const unhealthy = told.filter(([, report]) => !report.healthy);
  const [, report] = unhealthy[0] ?? told.find(([, each]) => each.state === "archiving") ?? told[0];
  const { state, healthy, place, timeline, revision, archived_until, behind_seconds, last_base, last_error } = report;
  return facts(
    [
      ["State", [badge(state, healthy ? "good" : "bad"), !healthy && h("small", `says ${unhealthy.map(([name]) => name).join(", ")}`)]],
      place && ["Place", h("code", place)],
      ["Archived", timeline ? [`revision ${revision}`, h("small", `${localTime(archived_until)}, ${duration(behind_seconds)} ago`)] : "nothing"],
      last_base && ["Latest base", localTime(last_base)],
      last_error && ["Last error", [last_error, h("small", localTime(report.last_error_time))]],
    ].filter(Boolean),
  );
}

function autopilot(told) {
  const actions = rowsOf(told);
  if (!actions.length) return h("p.padded.muted", "It is on, and has had nothing to do since the members started.");
  const latest = actions.toSorted((a, b) => a.time.localeCompare(b.time)).reverse();
  const news = [...Map.groupBy(latest, (each) => each.action).values()].map(([first]) => first); // one of each kind comes first
  const entry = ({ time, member, reason }) => h("div.finding", h("small", `${localTime(time)}, ${member}`), reason);
  return h("div.logbook", { tabindex: 0 }, [...new Set([...news, ...latest])].slice(0, ACTIONS_MAX).map(entry));
}
