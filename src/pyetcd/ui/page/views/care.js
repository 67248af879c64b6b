// The lower half of Cluster: the doctor's findings, the archive and the autopilot.

import { call } from "../api.js";
import { h, update } from "../dom.js";
import { clock, duration } from "../format.js";
import { badge, button, card, empty, facts, failure, table } from "../widgets.js";
import { every } from "../work.js";

const FINDINGS_MS = 10_000;
const REPORTS_MS = 3000;
const ROWS_MAX = 8;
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
  const cards = parts.map(({ title, body }) => card(title, null, body));
  return h("div.columns", cards);
}

function missing(members, name) {
  const silent = members.filter((each) => each[name].missing);
  return [...Map.groupBy(silent, (each) => each[name].missing)].map(([why, some]) => {
    const names = some.map((each) => each.name).join(", ");
    const who = some.length === 1 ? `Member ${names}` : some.length === members.length ? "Each member" : `Each of ${names}`;
    return h("p.padded.muted", `${who} ${why}.`);
  });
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
  const off = told.filter(([, report]) => !report.enabled).map(([name]) => name);
  const actions = told.flatMap(([member, report]) => report.actions.map((each) => ({ ...each, member })));
  const latest = actions.toSorted((a, b) => a.time.localeCompare(b.time)).reverse();
  const columns = [
    ["When", (each) => [localTime(each.time), h("small", each.member)], ".narrow.muted"],
    ["What and why", (each) => each.reason, ".wide"],
  ];
  const state = !off.length
    ? "It is on, and has had nothing to do."
    : `It is off${off.length < told.length ? ` on ${off.join(", ")}` : ""}. Start members with --autopilot to turn it on.`;
  return [
    latest.length > 0 && table(columns, latest.slice(0, ROWS_MAX), ".events"),
    (off.length > 0 || !latest.length) && h("p.padded.muted", state),
  ];
}
