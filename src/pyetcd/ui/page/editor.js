// The text box for a value: it numbers the lines, checks the syntax while the user types, and formats.

import { call } from "./api.js";
import { fill, h } from "./dom.js";
import { size } from "./format.js";
import { VERBATIM, button, field, select } from "./widgets.js";

const CHECK_MS = 300;
const FORMS = { text: "Text", json: "JSON", yaml: "YAML", bytes: "Bytes (hexadecimal digits)" };

/** Return the `element` and the `controls` of an editor, and `source()`, which has the form of `Source` in values.py. */
export function valueEditor(first, hint) {
  const text = h("textarea", { ...VERBATIM, oninput: changed, onscroll }, first.text);
  const numbers = h("pre.numbers", { "aria-hidden": true });
  const verdict = h("small.verdict", { role: "status" });
  const form = Object.assign(select("form", FORMS, first.form), { onchange: changed });
  const oneLine = h("input", { type: "checkbox", checked: first.gap !== null, onchange: changed });
  const oneLineLabel = h("label.row", oneLine, "Store on one line");
  const tidy = button("Tidy up", format);
  let timer, checking;

  const source = () => ({
    form: form.value,
    text: text.value,
    crlf: first.crlf,
    gap: form.value === "json" && oneLine.checked ? (first.gap ?? "") : null,
  });

  function onscroll() {
    numbers.scrollTop = text.scrollTop;
  }

  const say = (words, tone) => (fill(verdict, words).className = `verdict ${tone}`);

  async function check() {
    const { signal } = (checking = new AbortController());
    try {
      const bytes = size(await call("check", { source: source() }, signal));
      say(tidy.hidden ? bytes : `Valid ${FORMS[form.value]}, ${bytes}`, tidy.hidden ? "" : "good");
    } catch (error) {
      if (!signal.aborted) say(error.message, "bad");
    }
  }

  function changed() {
    const hasLines = form.value === "json" || form.value === "yaml";
    const count = text.value.split("\n").length;
    if (count !== Number(numbers.dataset.count)) {
      numbers.dataset.count = count;
      fill(numbers, Array.from({ length: count }, (_, index) => index + 1).join("\n"));
    }
    text.wrap = hasLines ? "off" : "soft";
    numbers.hidden = tidy.hidden = !hasLines;
    oneLineLabel.hidden = form.value !== "json";
    checking?.abort();
    clearTimeout(timer);
    timer = setTimeout(check, CHECK_MS);
  }

  async function format() {
    try {
      text.value = await call("tidy", { text: text.value, form: form.value });
      changed();
    } catch (error) {
      clearTimeout(timer);
      say(error.message, "bad");
    }
  }

  const element = field("Value", text, hint);
  text.replaceWith(h("div.editor"));
  fill(element.querySelector(".editor"), numbers, text).after(verdict);
  changed();
  return { element, controls: [field("Format", form), tidy, oneLineLabel], source };
}
