// Leases: their time left and their keys, and the locks and elections that rest on them.

import { call, session, steps } from "../api.js";
import { dialog } from "../dialogs.js";
import { arrange, fill, h, update } from "../dom.js";
import { duration, number, plural } from "../format.js";
import { rightsNotice } from "../prefixes.js";
import { href, reload } from "../routes.js";
import { badge, bar, button, card, empty, heading, keyLink, namedKeys, notice, table, tableRows, toast } from "../widgets.js";
import { every, loader } from "../work.js";

const KEYS_UNFOLDED = 3;
const POLL_MS = 1000;
const LIST_POLL_MS = 3000;

const revokeButton = (id, label) => button("Revoke", () => revoke(id), { look: ".quiet.danger", label });
const namedLink = (key, name) => h("a", { href: href("key", { key }) }, h("code", name));

export function leasesView(_, signal) {
  return [
    heading("Leases", "Time left, keys, and the holders of locks", button("Refresh", reload)),
    rightsNotice(signal),
    locksCard(signal),
    leasesCard(signal),
  ];
}

/** `keys` are the first of `count` keys. One that has an entry in `names` is shown by that. */
function keyList(keys, count, names = []) {
  if (!count) return h("span.muted", count === null ? "no permission" : "none");
  const links = keys.map((key, at) => h("div", names[at] ? namedLink(key, names[at]) : keyLink(key)));
  if (count <= KEYS_UNFOLDED) return h("div", links);
  return h(
    "details",
    h("summary", plural(count, "key")),
    links,
    count > keys.length && h("small", `and ${number(count - keys.length)} more`),
  );
}

/** A lock whose holder has given its name has the same keys as an election. */
function kindOf({ kind, size }) {
  return { election: "lock or election", semaphore: `semaphore of ${number(size)}` }[kind] ?? kind;
}

/** Each holder of a semaphore has a lease of its own. */
function holderRow({ key, preview, lease }) {
  const name = preview || `lease ${lease}`;
  return h("div.row.spread", namedLink(key, name), session.write && revokeButton(lease, `Revoke ${name}`));
}

const isInView = (element) => {
  const { top, bottom } = element.getBoundingClientRect();
  return bottom > 0 && top <= innerHeight;
};

function holders({ holder, other_holders, is_blocked }) {
  if (!holder) return badge("released");
  if (is_blocked) return h("div", "None. All wait for the older key ", keyLink(holder.key));
  return h("div", [holder, ...other_holders].map(holderRow));
}

/** Finding locks means reading every key, so only those in view are read again. */
function locksCard(signal) {
  const columns = [
    ["Name", (queue) => h("code", queue.name)],
    ["Kind", (queue) => badge(kindOf(queue), "accent")],
    ["Holder", holders],
    ["Waiting", (queue) => keyList(queue.waiters, queue.waiting, queue.waiter_names)],
  ];
  const body = h("div");
  let listed = []; // each has a `queue` and its `row`
  async function load({ signal, report }) {
    for await (const step of steps("locks", {}, signal)) {
      report(step);
      fill(body, step.result.length > 0 && table(columns, step.result, ".stacked"));
      listed = [...body.querySelectorAll("tbody tr")].map((row, index) => ({ row, queue: step.result[index] }));
    }
    if (!body.firstChild) fill(body, empty("Nobody holds a lock or leads an election."));
  }
  every(POLL_MS, signal, async () => {
    for (const each of listed.filter(({ row }) => isInView(row))) {
      const { name, kind, size, prefix } = each.queue;
      const step = await call("locks", { prefix }, signal).catch(() => null); // the banner says why
      if (!step) return;
      const queue = step.result.find((found) => found.prefix === prefix) ?? { name, kind, size, prefix, waiting: 0 };
      if (JSON.stringify(queue) !== JSON.stringify(each.queue)) fill(each.row, [...tableRows(columns, [queue])[0].cells]);
      each.queue = queue;
    }
  });
  return card("Locks and elections", null, body, loader(signal, load));
}

/** Return a function that makes a lease's cell. Leases get renewed, so the cells in view ask the cluster. */
function countdowns(signal) {
  const leases = new Map();
  const timeLeft = ({ ttl, granted_ttl }) => [
    duration(ttl),
    h("span.muted", ` of ${duration(granted_ttl)}`),
    bar(ttl, granted_ttl),
  ];
  every(POLL_MS, signal, async () => {
    for (const [cell, lease] of leases) {
      if (!cell.isConnected) leases.delete(cell);
      if (!isInView(cell)) continue;
      const show = (info) => fill(cell, info ? timeLeft({ ...lease, ...info }) : badge("ended"));
      await call("lease", { id: lease.id }, signal).then(show, () => fill(cell, "unknown"));
    }
  });
  return (lease) => {
    const cell = h("div.countdown", timeLeft(lease));
    leases.set(cell, lease);
    return cell;
  };
}

function leasesCard(signal) {
  const columns = [
    ["ID", (lease) => h("code.unbroken", lease.id)],
    ["Time left", countdowns(signal)],
    ["Keys", (lease) => keyList(lease.keys, lease.key_count)],
    session.write && ["", (lease) => revokeButton(lease.id), ".narrow"],
  ];
  const list = Object.assign(table(columns, [], ".stacked"), { hidden: true });
  const [total, nothing] = [h("small"), Object.assign(empty("There are no leases."), { hidden: true })];
  const pages = []; // each has its `start`, and its `rows` by what they show
  let next = null;

  /** Read a page again. A row that has not changed stays, with its focus and its unfolded keys. */
  async function read(page, signal) {
    const found = await call("leases", { start: page.start }, signal);
    const end = pages[pages.indexOf(page) + 1]?.start;
    const rowFor = (lease, name) => [name, page.rows.get(name) ?? tableRows(columns, [lease])[0]];
    const own = found.leases.filter((lease) => !end || lease.id < end);
    page.rows = new Map(own.map((lease) => rowFor(lease, JSON.stringify([lease.id, lease.keys, lease.key_count]))));
    if (!end) ({ next } = found);
    arrange(list.tBodies[0], pages.flatMap(({ rows }) => [...rows.values()]));
    list.hidden = !(nothing.hidden = found.total > 0);
    update(total, plural(found.total, "lease"));
  }

  async function load({ signal }) {
    if (pages.at(-1)?.start !== next && (next || !pages.length)) pages.push({ start: next, rows: new Map() });
    await read(pages.at(-1), signal);
    return next !== null;
  }

  const more = h("div", loader(signal, load));
  every(LIST_POLL_MS, signal, async () => {
    const isDue = ({ rows }) => (rows.size ? [...rows.values()].some(isInView) : total.hasChildNodes());
    for (const page of pages.filter(isDue)) await read(page, signal).catch(() => {}); // the banner says why
    if (next !== null && !more.textContent) fill(more, loader(signal, load));
  });
  return card("All leases", total, list, nothing, more);
}

async function revoke(id, hasChanged) {
  const lease = await call("lease", { id, with_keys: true });
  if (!lease) return toast("This lease has already ended.");
  dialog({
    title: `Revoke lease ${id}?`,
    content: [
      hasChanged && notice("warn", "The lease's keys have changed meanwhile, so it was not revoked."),
      h("p", `This deletes ${plural(lease.key_count, "key")}.`),
      namedKeys("To delete", lease.keys, lease.key_count),
    ],
    phrase: lease.key_count > 1 && id,
    confirm: "Revoke",
    danger: true,
    async run({ typed }) {
      if (!(await call("revoke_lease", { id, typed, digest: lease.digest }))) return revoke(id, true);
      toast(`Revoked lease ${id}`);
      reload();
    },
  });
}
