// Asks about the cluster once a second, so that every view knows whether what it shows is current.

import { call, session, signOut } from "./api.js";
import { h, update } from "./dom.js";
import { clock, plural } from "./format.js";
import { badge, notice } from "./widgets.js";
import { every } from "./work.js";

const POLL_MS = 1000;
const PATIENCE_MS = 8000;
const SAMPLES_MAX = 120;
const STATES = { healthy: ["Healthy", "good"], warning: ["Degraded", "warn"], critical: ["Critical", "bad"] };
// The findings that every view shows, by their check.
const URGENT = { clusters: "Split brain", damage: "Damaged", hashes: "Data differs", refusals: "Refusing writes" };

/**
 * `samples` are the latest overviews. `trouble` has a `state` and a `text`, and `isBlind` if no member tells.
 * `refusal` is the error for a user who may not ask.
 */
export const pulse = { samples: [], trouble: null, refusal: null };
export const troubleBanner = h("div.banner");
export const statusLine = h("small.status");

const beats = new EventTarget();
let servedAt; // when the cluster last worked
let clusterId; // of the cluster that this tab shows
let isServed = true; // at the endpoints that the views ask

export const isUp = (member) => member.presence === "up";
export const works = (member) => isUp(member) && member.takes_part;
export const problemCount = (findings) => `${findings.length ? plural(findings.length, "problem") : "No problem"} found.`;

export function health() {
  const latest = pulse.samples.at(-1);
  if (pulse.trouble) return [pulse.trouble.state, "bad"];
  if (!latest) return ["Connecting", "plain"];
  const [state, tone] = STATES[latest.report.state];
  const hasUnknown = latest.members.some((each) => each.presence === "unknown");
  if (hasUnknown && tone === "warn" && latest.report.findings.every((each) => each.check === "quorum")) return ["Partly unknown", tone];
  return [URGENT[latest.report.findings[0]?.check] ?? state, tone];
}

/** Call `listener` now and after each answer or failure, until `signal` aborts. */
export function onPulse(signal, listener) {
  beats.addEventListener("beat", () => listener(), { signal });
  listener();
}

/** The badge of a watch. `connected` is undefined until it has started. */
export function liveBadge(connected) {
  if (connected === undefined && !pulse.trouble) return badge("Connecting");
  return connected && !pulse.trouble ? badge("Live", "good") : badge("Not live", "bad");
}

function blind(error) {
  if (error.kind === "denied") return null; // the user may not ask, which says nothing about the cluster
  const text = error.name === "TimeoutError" ? "There is no news from the cluster." : error.message;
  return { state: "Unknown", text, detail: error.detail, isBlind: true };
}

async function beat() {
  const wasServed = isServed;
  isServed = false;
  try {
    pulse.samples.push(await call("overview", {}, AbortSignal.timeout(PATIENCE_MS)));
    pulse.samples.splice(0, pulse.samples.length - SAMPLES_MAX);
    const { trouble, has_archive, serves, worked_seconds_ago, cluster_id } = pulse.samples.at(-1);
    clusterId ??= cluster_id;
    if (cluster_id && cluster_id !== clusterId) signOut("The endpoints now serve another cluster. Reload to see it.");
    isServed = serves;
    if (worked_seconds_ago !== null) servedAt = clock(new Date(Date.now() - 1000 * worked_seconds_ago));
    session.has_archive = has_archive;
    Object.assign(pulse, { trouble, refusal: null });
  } catch (error) {
    Object.assign(pulse, { trouble: blind(error), refusal: error.kind === "denied" && error });
  }
  const { trouble, samples, refusal } = pulse;
  const stale = servedAt && ` It last worked at ${servedAt}, and what you see may be out of date.`;
  const urgent = samples.at(-1)?.report.findings.filter((each) => each.check in URGENT);
  const notices = urgent?.map((each) => notice(STATES[each.severity][1], each.summary));
  update(troubleBanner, trouble ? notice("bad", h("span", { title: trouble.detail }, trouble.text, stale)) : notices);
  const [state, tone] = health();
  const members = samples.at(-1)?.members;
  const counts = members && !trouble?.isBlind && `, ${members.filter(works).length} of ${plural(members.length, "member")}`;
  update(statusLine, !refusal && [h(`span.dot.${tone}`), state, counts]);
  beats.dispatchEvent(new Event("beat"));
  if (isServed && !wasServed) dispatchEvent(new Event("recovered"));
}

export const startPulse = (signal) => every(POLL_MS, signal, beat);
