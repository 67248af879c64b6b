// Import: a file beside the cluster. The user chooses which of its keys to write.

import { call, session, steps } from "../api.js";
import { dialog, showDiff } from "../dialogs.js";
import { fill, h } from "../dom.js";
import { number, plural, size } from "../format.js";
import { separator } from "../prefixes.js";
import {
  badge,
  button,
  card,
  empty,
  field,
  form,
  heading,
  input,
  namedKeys,
  notice,
  option,
  select,
  table,
  tableRows,
  warningNotices,
} from "../widgets.js";
import { loader } from "../work.js";
import { outcome, writePlan } from "../writing.js";

const ROWS_PER_LOAD = 200;
const NAMED_KEYS_MAX = 8;
const FORMATS = { "": "Detect", json: "JSON", yaml: "YAML", env: "KEY=value", etcd: "etcd export" };
const STATES = { create: ["new", "good"], update: ["different", "warn"], same: ["same"] };
const FILTERS = { "": "All keys", "create update": "New and different", create: "New", update: "Different", same: "Same" };

const isWritable = (row) => row.action !== "same" && !row.read_only;

export function importView(_, leaving) {
  const result = h(
    "div.stack",
    h("div.card", empty("Choose a file: JSON, YAML, KEY=value lines, or an export of another etcd.")),
  );
  const unticked = new Set(); // keys; they stay so when the same file is compared again
  let replaced;

  /** A comparison holds only for the choices that it was made with. */
  function oninput() {
    if (!replaced) return;
    replaced.abort();
    unticked.clear();
    fill(result, h("div.card", empty("Your choices have changed. Press Compare.")));
  }

  function compare({ file, format, strip, prefix, separator, leased }) {
    replaced?.abort();
    const shown = AbortSignal.any([leaving, (replaced = new AbortController()).signal]);
    async function load({ signal, report }) {
      const parameters = {
        name: file.name,
        data: await base64Of(file),
        format: format || null,
        prefix,
        separator,
        strip_prefix: strip,
        skip_leased: !leased,
      };
      const rows = [];
      let step;
      for await (step of steps("compare", parameters, signal)) {
        report(step);
        for (const row of step.result.rows) rows.push({ ...row, index: rows.length });
      }
      fill(
        result,
        warningNotices(step.result.warnings),
        rows.length ? comparison(step.result.plan, rows, unticked, showWritten, shown) : notice("warn", "No key is left."),
      );
    }
    fill(result, loader(shown, load, "Comparing"));
  }

  function showWritten(written) {
    const again = button("Compare again", () => choices.requestSubmit());
    fill(result, outcome(written, `Wrote ${plural(written.count, "key")}.`, again));
  }

  const choices = form(
    ".toolbar",
    compare,
    field("File", input("file", "", { type: "file", required: true })),
    field("Format", select("format", FORMATS)),
    field("Prefix to strip", input("strip")),
    field("Prefix to add", input("prefix")),
    field("Separator", input("separator", separator(), { class: "short", required: true, title: "Joins nested names" })),
    option("leased", "Include leased keys"),
    h("button", "Compare"),
  );
  choices.addEventListener("input", oninput);
  return [heading("Import", "Compare a file with the cluster, then choose what to write"), choices, result];
}

function base64Of(file) {
  if (file.size > session.import_bytes_max)
    throw new Error(
      `${file.name} has ${size(file.size)}. The limit is ${session.import_bytes_max / 2 ** 20} MiB. ` +
        "etcdctl import reads an etcd export of any size.",
    );
  return new Promise((resolve, reject) => {
    const reader = new FileReader();
    reader.onload = () => resolve(reader.result.split(",")[1] ?? "");
    reader.onerror = () => reject(new Error(`${file.name} has changed or cannot be read. Choose it again.`));
    reader.readAsDataURL(file);
  });
}

function comparison(plan, rows, unticked, showWritten, signal) {
  const chosen = () => rows.filter((row) => isWritable(row) && !unticked.has(row.key));
  const choose = (row, value) => (value ? unticked.delete(row.key) : unticked.add(row.key));
  const write = button("", () => confirmWrite(plan, chosen(), showWritten), { look: ".primary" });
  const showCount = () => (fill(write, `Write ${plural(chosen().length, "key")}`).disabled = !chosen().length);

  function checkbox(row) {
    function onchange(event) {
      choose(row, event.target.checked);
      showCount();
    }
    return (
      isWritable(row) &&
      h("input", { type: "checkbox", checked: !unticked.has(row.key), "aria-label": `Write ${row.key}`, onchange })
    );
  }

  function chooseAll(value) {
    for (const row of listed) choose(row, value);
    for (const box of list.querySelectorAll("input")) box.checked = value;
    showCount();
  }

  const diffOf = async (row) => showDiff(row.key, await call("compared_diff", { plan, row: row.index }));
  const columns = [
    session.write && ["Write", checkbox, ".narrow"],
    ["Key", (row) => h("code", row.key)],
    ["State", (row) => (row.read_only ? badge("read-only") : badge(...STATES[row.action])), ".narrow"],
    ["In the cluster", (row) => h("code", row.old), ".preview.half.optional"],
    ["In the file", (row) => h("code", row.new), ".preview.half.optional"],
    ["", (row) => row.action !== "same" && button("Diff", () => diffOf(row), { look: ".quiet" }), ".narrow"],
  ];
  const list = table(columns);
  function showMore() {
    const { length } = list.tBodies[0].rows;
    list.tBodies[0].append(...tableRows(columns, listed.slice(length, length + ROWS_PER_LOAD)));
    return length + ROWS_PER_LOAD < listed.length;
  }

  const filter = select("show", FILTERS, rows.length > ROWS_PER_LOAD && rows.some(isWritable) ? "create update" : "");
  const more = h("div");
  let listed;
  function applyFilter() {
    listed = rows.filter((row) => !filter.value || filter.value.includes(row.action));
    fill(list.tBodies[0]);
    fill(more, loader(signal, showMore));
  }
  filter.onchange = applyFilter;
  applyFilter();

  showCount();
  const counts = Object.entries(STATES).map(
    ([action, [text]]) => `${number(rows.filter((row) => row.action === action).length)} ${text}`,
  );
  const actions = [
    button("All", () => chooseAll(true), { look: ".quiet" }),
    button("None", () => chooseAll(false), { look: ".quiet" }),
    write,
  ];
  return card(
    counts.join(", "),
    session.write ? actions : h("small", "Start etcdctl ui with --write to import."),
    h("div.toolbar.padded", field("Show", filter)),
    list,
    more,
  );
}

function confirmWrite(plan, rows, showWritten) {
  function named(what, action) {
    const keys = rows.filter((row) => row.action === action).map((row) => row.key);
    return namedKeys(`${what} ${plural(keys.length, "key")}`, keys.slice(0, NAMED_KEYS_MAX), keys.length);
  }
  dialog({
    title: `Write ${plural(rows.length, "key")}?`,
    content: [
      named("Replaces the value of", "update"),
      named("Creates", "create"),
      h("p", "A key that has changed since the comparison is skipped."),
    ],
    confirm: "Write",
    stopped: "Stopped.",
    run: (_, work) => writePlan("write_compared", { plan, rows: rows.map((row) => row.index) }, work).then(showWritten),
  });
}
