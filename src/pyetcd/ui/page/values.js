// Shows values and differences.

import { h } from "./dom.js";
import { empty } from "./widgets.js";

export const FORMS = { kubernetes: "Kubernetes", json: "JSON", yaml: "YAML", text: "Text", bytes: "Bytes" };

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

export const valueBlock = ({ form, text }) =>
  text ? h(`pre.value.${form}`, { tabindex: 0 }, coloured(text, TOKENS[form])) : empty("The value is empty.");

/** Show `text`, and mark the lines that `original` does not have. */
export function markedBlock(text, original) {
  const known = new Set(original.split("\n"));
  return h(
    "pre.diff",
    { tabindex: 0 },
    text.split("\n").map((line) => h(known.has(line) ? "span" : "mark", `${line}\n`)),
  );
}

const LINE_TAGS = { "+": "ins", "-": "del", " ": "span" };

export const diffBlock = (lines) =>
  lines.length
    ? h(
        "pre.diff",
        { tabindex: 0 },
        lines.map((line) => h(LINE_TAGS[line[0]] ?? "span.muted", line)),
      )
    : empty("No difference in the value.");
