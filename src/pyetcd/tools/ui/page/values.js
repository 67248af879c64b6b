// Shows values and differences.

import { fill, h } from "./dom.js";
import { plural } from "./format.js";
import { button, empty } from "./widgets.js";

export const FORMS = { kubernetes: "Kubernetes", json: "JSON", yaml: "YAML", text: "Text", bytes: "Bytes" };

const LINES_AT_FIRST = 2000;
const COLOURED_LENGTH_MAX = 100_000;
const YAML_TOKENS = /(?<name>[\w./-]{1,200}(?=:(?: |$)))/gm;
const TOKENS = {
  json: /(?<name>"(?:[^"\\]|\\.)*"(?=:))|(?<string>"(?:[^"\\]|\\.)*")|(?<literal>[\w.+-]+)/g,
  yaml: YAML_TOKENS,
  kubernetes: YAML_TOKENS,
};

function coloured(text, tokens) {
  if (!tokens || text.length > COLOURED_LENGTH_MAX) return text;
  const parts = [];
  let end = 0;
  for (const match of text.matchAll(tokens)) {
    const kind = Object.keys(match.groups).find((name) => match.groups[name]);
    parts.push(text.slice(end, match.index), h(`span.${kind}`, match[0]));
    end = match.index + match[0].length;
  }
  return [parts, text.slice(end)];
}

/** Show `draw(lines)`. Laying out a megabyte takes seconds, so a long text waits for a click. */
function block(look, lines, draw) {
  const text = h(`pre${look}`, { tabindex: 0 }, draw(lines.slice(0, LINES_AT_FIRST)));
  if (lines.length <= LINES_AT_FIRST) return text;
  const more = h("div.working", button(`Show all ${plural(lines.length, "line")}`, showAll));
  function showAll() {
    fill(text, draw(lines)).focus();
    more.remove();
  }
  return h("div", text, more);
}

export function valueBlock({ form, text }) {
  if (!text) return empty("The value is empty.");
  return block(`.value.${form}`, text.split("\n"), (lines) => coloured(lines.join("\n"), TOKENS[form]));
}

const LINE_TAGS = { "+": "ins", "-": "del", " ": "span" };

/** `leases` are those of both versions, if both exist. */
export function diffBlock(diff, leases = []) {
  if (leases.length === 2 && leases[0] !== leases[1]) {
    const [old, now] = leases.map((id) => (id ? h("code", id) : "none"));
    const words = diff.length ? "The lease changed too" : "Only the lease changed";
    return [h("p.padded", words, ", from ", old, " to ", now, "."), diff.length > 0 && diffBlock(diff)];
  }
  if (!diff.length) return empty("No difference in the value.");
  return block(".diff", diff, (lines) => lines.map((line) => h(LINE_TAGS[line[0]] ?? "span.muted", line)));
}

/** Show a change in a table: its fields, or else a part of both values. `values.py` describes it. */
export function difference({ old, new: value, same, fields, more_fields }) {
  const side = (tag, text) => text !== null && h(tag, text || "(empty)");
  const line = (path, ...texts) =>
    h(
      "div",
      path && h("span.path", path, " "),
      side("del", texts[0]),
      texts[1] !== null && h("span", texts[0] !== null && " → ", side("ins", texts[1])),
    );
  if (same) return h("span.muted", "same value");
  if (fields.length) {
    const lines = fields.map((field) => line(field.path, field.old, field.new));
    return h("div.fields", lines, more_fields > 0 && h("small", `and ${plural(more_fields, "more field")}`));
  }
  return old === value ? h("span.muted", "differs further in") : h("div.fields", line("", old, value));
}
