// The text box for a value: it numbers the lines, checks the syntax while the user types, and formats.

import { call } from "./api.js";
import { fill, h } from "./dom.js";
import { size } from "./format.js";
import { VERBATIM, button, field, select } from "./widgets.js";

const CHECK_MS = 300;
const FORMS = { text: "Text", json: "JSON", yaml: "YAML", bytes: "Bytes (hexadecimal digits)" };

/**
 * Return the `element` and the `controls` of an editor, and `source()`, which has the form of `Source` in values.py.
 * Await `settled()` before saving, because a change of the format may be under way.
 */
export function valueEditor(first, hint) {
  const text = h("textarea", { ...VERBATIM, oninput: changed, onscroll }, first.text);
  const numbers = h("pre.numbers", { "aria-hidden": true });
  const verdict = h("small.verdict", { role: "status" });
  const form = Object.assign(select("form", FORMS, first.form), { onchange: () => (converting = converting.then(convert)) });
  const oneLine = h("input", { type: "checkbox", checked: first.gap !== null, onchange: changed });
  const oneLineLabel = h("label.row", oneLine, "Store on one line");
  const tidy = button("Tidy up", format);
  let held = first; // its `form` and `crlf` say how the text stands for bytes
  let converting = Promise.resolve();
  let timer, checking;

  const source = () => ({
    form: held.form,
    text: text.value,
    crlf: held.crlf,
    gap: held.form === "json" && oneLine.checked ? (first.gap ?? "") : null,
  });

  function onscroll() {
    numbers.scrollTop = text.scrollTop;
  }

  const say = (words, tone) => (fill(verdict, words).className = `verdict ${tone}`);

  async function check() {
    const { signal } = (checking = new AbortController());
    try {
      const bytes = size(await call("check", { source: source() }, signal));
      say(tidy.hidden ? bytes : `Valid ${FORMS[held.form]}, ${bytes}`, tidy.hidden ? "" : "good");
    } catch (error) {
      if (!signal.aborted) say(error.message, "bad");
    }
  }

  function changed() {
    const hasLines = held.form === "json" || held.form === "yaml";
    const count = text.value.split("\n").length;
    if (count !== Number(numbers.dataset.count)) {
      numbers.dataset.count = count;
      fill(numbers, Array.from({ length: count }, (_, index) => index + 1).join("\n"));
    }
    text.wrap = hasLines ? "off" : "soft";
    numbers.hidden = tidy.hidden = !hasLines;
    oneLineLabel.hidden = held.form !== "json";
    checking?.abort();
    clearTimeout(timer);
    timer = setTimeout(check, CHECK_MS);
  }

  function refuse(error) {
    checking?.abort();
    clearTimeout(timer);
    say(error.message, "bad");
  }

  /** Another format shows the same bytes. If it cannot, the former one stays. */
  async function convert() {
    text.readOnly = true;
    try {
      held = await call("convert", { source: source(), form: form.value });
      [text.value, oneLine.checked] = [held.text, false];
      changed();
    } catch (error) {
      form.value = held.form;
      refuse(error);
    }
    text.readOnly = false;
  }

  async function format() {
    try {
      await converting;
      text.value = await call("tidy", { text: text.value, form: held.form });
      changed();
    } catch (error) {
      refuse(error);
    }
  }

  const element = field("Value", text, hint);
  text.replaceWith(h("div.editor"));
  fill(element.querySelector(".editor"), numbers, text).after(verdict);
  changed();
  return { element, controls: [field("Format", form), tidy, oneLineLabel], source, settled: () => converting };
}
