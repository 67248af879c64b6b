// The lower half of Cluster: the doctor's findings, the heaviest clients, the archive and the autopilot.

import { call } from "../api.js";
import { h, update } from "../dom.js";
import { clock, duration, size } from "../format.js";
import { badge, button, card, empty, facts, failure, table } from "../widgets.js";
import { every } from "../work.js";

const FINDINGS_MS = 10_000;
const REPORTS_MS = 3000;
const CLIENTS_MAX = 5;
const ACTIONS_MAX = 50;
const SEVERITY_TONES = { critical: "bad", warning: "warn" };

const localTime = (text) => new Date(text).toLocaleString("sv"); // this locale writes 2024-12-31 23:59:00

/** The quick examination repeats. The result of a thorough one stays until the user leaves or asks again. */
export function findingsCard(signal) {
  const [when, body] = [h("small"), h("div", empty("Examining…"))];
  let isThorough = false;
  async function examine(thorough) {
    try {
      const report = await call("findings", { thorough }, signal);
      if (isThorough && !thorough) return;
      isThorough = thorough;
      update(when, `${thorough ? "thorough" : "quick"} check at ${clock()}`);
      const opened = new Set([...body.querySelectorAll("details[open]")].map((each) => each.dataset.check));
      update(body, findings(report, thorough, opened));
    } catch (error) {
      update(when);
      update(body, failure(error));
    }
  }
  every(FINDINGS_MS, signal, () => isThorough || examine(false));
  return card("Findings", [when, button("Check thoroughly", () => examine(true))], body);
}

function findings({ findings, notes, unchecked }, thorough, opened) {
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
  const rest = !thorough && " A thorough check also compares the members' data, and reads their certificates.";
  return [
    h("div", !findings.length && h("p.padded.muted", "No problem was found.", rest)),
    h("div", [...findings, ...notes].map(finding)),
    unchecked.map((sentence) => h("small.finding", `Not checked: ${sentence}`)),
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
      const told = members?.filter((each) => each[name].report).map((each) => [each.name, each[name].report]);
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
  const rate = (each) => each.received_per_second + each.sent_per_second;
  const moved = (each) => each.received + each.sent;
  const heaviest = rowsOf(told).toSorted((a, b) => b.backlog - a.backlog || rate(b) - rate(a) || moved(b) - moved(a));
  const traffic = (perSecond, total) => h("div", perSecond === null ? "–" : `${size(perSecond)}/s`, h("small", `${size(total)} in all`));
  const columns = [
    ["Client", (each) => h("div", h("code", each.address), h("small", `at ${each.member}`))],
    ["Sends", (each) => traffic(each.received_per_second, each.received), ".number"],
    ["Receives", (each) => traffic(each.sent_per_second, each.sent), ".number"],
    ["Backlog", (each) => (each.backlog ? badge(size(each.backlog), "warn") : "–"), ".number"],
  ];
  return [
    table(columns, heaviest.slice(0, CLIENTS_MAX), ".stacked"),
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
  const entry = ({ time, member, reason }) => h("div.finding", h("small", `${localTime(time)}, ${member}`), reason);
  return h("div.logbook", { tabindex: 0 }, latest.slice(0, ACTIONS_MAX).map(entry));
}
