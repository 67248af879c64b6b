// The small parts that views are made of.

import { session } from "./api.js";
import { h, icon } from "./dom.js";
import { number } from "./format.js";
import { href } from "./routes.js";

const TOAST_MS = 5000;
let fieldCount = 0;

export const heading = (title, detail, ...actions) =>
  h("div.row.spread", h("div", h("h1", title), h("div.muted", detail)), h("div.row", actions));

export const card = (title, actions, ...content) =>
  h("section.card", h("header.row.spread", h("h2", title), h("div.row", actions)), content);

export const option = (name, text, checked) => h("label.row.whole", h("input", { type: "checkbox", name, checked }), text);

export const warningNotices = (warnings) => warnings.map((text) => notice("warn", `Warning: ${text}.`));

export const empty = (...text) => h("p.empty", text);

/** A tone is "plain", "accent", "good", "warn" or "bad". */
export const badge = (text, tone = "plain") => h(`span.badge.${tone}`, text);

export const notice = (tone, text, action) =>
  h(`div.notice.${tone}`, { role: tone === "bad" && "alert" }, icon("note"), h("p", text), action);

/** Describe an error. Work that the user has stopped is no failure. */
export const failure = (error, action) =>
  error.name !== "AbortError" &&
  notice(error.kind === "denied" ? "warn" : "bad", h("span", { title: error.detail }, error.message), action);

export function toast(text) {
  const element = document.getElementById("toasts").appendChild(h("p", text));
  setTimeout(() => element.remove(), TOAST_MS);
}

/** `look` holds classes, as in ".quiet.danger". `label` is the full name, where `text` needs its context. */
export function button(text, action, { look = "", symbol, label } = {}) {
  async function onclick() {
    if (element.ariaBusy) return;
    element.ariaBusy = true;
    try {
      await action();
    } catch (error) {
      if (error.name !== "AbortError") toast(error.message);
    }
    element.ariaBusy = null;
  }
  const element = h(
    `button${look}`,
    { type: "button", onclick, "aria-label": label, title: label },
    symbol && icon(symbol),
    text,
  );
  return element;
}

/** A button that repeats a read. If an outage caused the `error`, it presses itself when `pulse.js` sees the end. */
export function tryAgain(error, action) {
  if (error.kind === "denied") return null;
  const element = button("Try again", action);
  if (error.kind === "unavailable" || error.kind === "offline")
    addEventListener("recovered", () => element.isConnected && element.click(), { once: true });
  return element;
}

/** A button that exists only with --write. */
export const writeButton = (...options) => session.write && button(...options);

export function field(label, control, hint) {
  control.id = `field-${++fieldCount}`;
  if (hint) control.setAttribute("aria-describedby", `${control.id}-hint`);
  return h(
    "div.field",
    h("label", { for: control.id }, label),
    control,
    hint && h("small", { id: `${control.id}-hint` }, hint),
  );
}

/** Some spell checkers send text to a service, so they are off wherever keys and values are typed. */
export const VERBATIM = { autocomplete: "off", autocapitalize: "off", spellcheck: "false" };

export const input = (name, value = "", attributes = {}) => h("input", { name, value, ...VERBATIM, ...attributes });

/** `options` maps values to labels. */
export const select = (name, options, chosen) =>
  h(
    "select",
    { name },
    Object.entries(options).map(([value, text]) => h("option", { value, selected: value === chosen }, text)),
  );

/** A row of buttons of which one is pressed. */
export function choices(label, options, chosen, choose) {
  const mark = (value) => buttons.forEach((each) => (each.ariaPressed = each.value === value));
  const buttons = Object.entries(options).map(([value, text]) => {
    const press = async () => {
      await choose(value);
      mark(value);
    };
    return Object.assign(button(text, press), { value });
  });
  mark(chosen);
  return h("div.choices", { role: "group", "aria-label": label }, buttons);
}

/** A form that passes the values of its named fields to `submit`. */
export function form(look, submit, ...content) {
  function onsubmit(event) {
    event.preventDefault();
    submit(Object.fromEntries(new FormData(event.target)));
  }
  return h(`form${look}`, { onsubmit }, content);
}

/** Each column is [title, cell(item), classes]. A false column is left out. */
export function table(columns, items = [], look = "") {
  const head = ([title, , classes = ""]) => h(`th${classes}`, { scope: "col" }, title || h("span.unseen", "Actions"));
  return h(
    `table${look}`,
    h("thead", h("tr", columns.filter(Boolean).map(head))),
    h("tbody", tableRows(columns, items)),
  );
}

export const tableRows = (columns, items) =>
  items.map((item) =>
    h(
      "tr",
      columns
        .filter(Boolean)
        .map(([title, cell, classes = ""]) => h(`td${classes}`, { "data-label": title }, cell(item))),
    ),
  );

export const facts = (pairs) =>
  h(
    "dl.facts.padded",
    pairs.map(([name, value]) => [h("dt", name), h("dd", value)]),
  );

/** Each figure is [name, value, detail]. */
export const figures = (...all) =>
  h(
    "dl.figures",
    all.map(([name, value, detail]) => h("div.card.padded", h("dt", name), h("dd", value, h("small", detail)))),
  );

/** Illustrates numbers that stand beside it. `parts` is a number, or maps the classes of the parts to numbers. */
export function bar(parts, whole) {
  const all = typeof parts === "object" ? Object.entries(parts) : [["current", parts]];
  return h(
    "div.bar",
    all.map(([look, part]) => {
      const filled = part > 0 && h(`div.${look}`);
      if (filled) filled.style.width = `${(100 * part) / whole}%`;
      return filled;
    }),
  );
}

/** `deleted` is the revision that deleted the key, if that is known. */
export const keyLink = (key, deleted) => h("a", { href: href("key", { key, deleted }) }, h("code", key));

/** Name the keys that a confirmation is about. `first` are the first of `count` keys. */
export const namedKeys = (what, first, count) =>
  count > 0 &&
  h(
    "div.named",
    h("b", what),
    h("pre", first.join("\n")),
    count > first.length && h("small", `and ${number(count - first.length)} more`),
  );

const CHANGES = { create: ["created", "good"], put: ["changed", "accent"], delete: ["deleted", "bad"] };

export const changeBadge = (change) => badge(...CHANGES[change]);
