// The lists of the Keys view: a tree or a flat list, the matches of a search, and deleted keys.
//
// Each takes `{ prefix, signal, link, say }`. `link(key, deleted)` is a key's address, and `say` shows a summary.
// It returns its `element`. A list that can be read again in place also has `refresh`, and `reveal(key)`.

import { call, steps } from "./api.js";
import { arrange, fill, h, icon } from "./dom.js";
import { clock, number, plural } from "./format.js";
import { partOfHistory } from "./past.js";
import { foldersOf } from "./prefixes.js";
import { href } from "./routes.js";
import { empty } from "./widgets.js";
import { loader } from "./work.js";

const MATCHES_PER_LOAD = 100;

const within = (folder, key) => (key.startsWith(folder) && key.slice(folder.length)) || key;

const keyNode = (key, name, address, detail, symbol = "key") =>
  h("a.node", { href: address, "data-key": key }, icon(symbol), h("code", name), h("small", detail));

/** Without a `separator`, the tree is a flat list. */
export function keyTree({ prefix, separator, signal, link, say }) {
  let wanted = ""; // the key whose folders open as they are loaded

  function leaf({ key, lease }, name) {
    const element = keyNode(key, name, link(key), null, lease ? "leases" : "key");
    return { element, show: (entry) => fill(element.lastChild, entry.preview) };
  }

  function folder({ key }, name) {
    const count = h("small");
    const only = h("a.only", { href: href("keys", { prefix: key }), "aria-label": `Show only ${key}` }, icon("enter"));
    const summary = h("summary.node", icon("open"), icon("keys"), h("code", name), count, only);
    const element = h("details", { ontoggle }, summary);
    let inside;
    function ontoggle() {
      if (!element.open) return;
      if (inside) return inside.refresh();
      element.append((inside = level(key)).element);
    }
    return {
      element,
      show(entry) {
        fill(count, plural(entry.count, "key"));
        if (element.open) inside?.refresh();
      },
      reveal() {
        element.open ||= wanted.startsWith(key);
        inside?.reveal();
      },
    };
  }

  function level(asked) {
    const [ahead, list, end] = [h("div"), h("div"), h("div")];
    let nodes = new Map();
    let loading, hasMore, pinned; // `pinned` leads to the wanted key, if that lies beyond the loaded entries
    const parentOf = (page) => (separator ? (foldersOf(page.prefix).at(-1) ?? "") : "");
    const nodeFor = (entry, page) => (entry.is_folder ? folder : leaf)(entry, within(parentOf(page), entry.key));
    const leadsToWanted = (key, node) => (node.reveal ? wanted.startsWith(key) : wanted === key);

    async function reveal() {
      const loaded = [...nodes].find(([key, node]) => leadsToWanted(key, node))?.[1];
      if (!loaded && pinned && leadsToWanted(pinned.key, pinned)) return pinned.reveal?.();
      fill(ahead, (pinned = null));
      if (loaded || !hasMore || !wanted || !wanted.startsWith(asked)) return loaded?.reveal?.();
      const key = wanted;
      const page = await call("list_keys", { prefix: asked, separator, start: key }, signal).catch(() => null);
      const entry = page?.entries[0];
      if (!entry || key !== wanted) return;
      const node = { ...nodeFor(entry, page), key: entry.key };
      if (!leadsToWanted(entry.key, node) || nodes.has(entry.key)) return;
      (pinned = node).show(entry);
      fill(ahead, node.element, h("small.padded", "The entry above comes further down in this list."));
      node.reveal?.();
      list.dispatchEvent(new Event("listed", { bubbles: true }));
    }

    function show(entries, page, isFirst) {
      const known = nodes;
      hasMore = page.next !== null;
      const isNew = !known.size;
      if (isFirst) nodes = new Map();
      for (const entry of entries) {
        const node = known.get(entry.key) ?? nodeFor(entry, page);
        nodes.set(entry.key, node);
        node.show(entry);
        if (isNew && entry.is_folder && entry.count === page.total) node.element.open = true;
      }
      const nothing = asked ? "No key has this prefix." : "There are no keys yet.";
      arrange(list, nodes.size ? [...nodes.values()].map((node) => node.element) : [empty(nothing)]);
      if (isNew || nodes.has(pinned?.key)) reveal();
      if (asked === prefix && isFirst) say(`${plural(page.total, "key")}, listed at ${clock()}`);
      list.dispatchEvent(new Event("listed", { bubbles: true }));
    }

    /** The first load reads as many entries as are shown, so that the user's place stays. */
    function refresh() {
      loading?.abort();
      let start = "";
      async function load({ signal }) {
        const [entries, isFirst] = [[], start === ""];
        let page = { next: start };
        do {
          page = await call("list_keys", { prefix: asked, separator, start: page.next }, signal);
          entries.push(...page.entries);
        } while (isFirst && page.next !== null && entries.length < nodes.size);
        show(entries, page, isFirst);
        return (start = page.next) !== null;
      }
      fill(end, loader(AbortSignal.any([signal, (loading = new AbortController()).signal]), load));
    }

    refresh();
    return { element: h("div.level", ahead, list, end), refresh, reveal };
  }

  const top = level(prefix);
  return {
    ...top,
    reveal(key) {
      wanted = key;
      top.reveal();
    },
  };
}

export function matches({ prefix, text, signal, link, say }) {
  const list = h("div");
  let [count, start] = [0, ""];
  async function load({ signal, report }) {
    const enough = count + MATCHES_PER_LOAD;
    for await (const step of steps("search", { prefix, text, start }, signal)) {
      report(step);
      for (const { key } of step.result.slice(0, enough - count)) {
        list.append(keyNode(key, key, link(key)));
        [count, start] = [count + 1, `${key}\\x00`];
      }
      say(`${plural(count, "key")} found so far`);
      if (count === enough) return true;
    }
    say(`${plural(count, "key")} found`);
    if (!count) fill(list, empty("No key or value contains this text."));
  }
  return { element: h("div", list, loader(signal, load, "Searching")) };
}

export function deletedKeys({ prefix, text, signal, link, say }) {
  const element = h("div");
  function read(whole) {
    async function load({ signal, report }) {
      let step;
      for await (step of steps("deleted_keys", { prefix, text, whole }, signal)) report(step);
      const { keys, more, replayed } = step.result;
      say(more ? `The latest ${number(keys.length)} deleted keys` : plural(keys.length, "deleted key"));
      fill(
        element,
        keys.map(({ key, revision }) => keyNode(key, key, link(key, revision), `revision ${revision}`, "remove")),
        !keys.length && empty(text ? "No deleted key has this text in its name." : "No deleted key was found."),
        partOfHistory(replayed, () => read(true)),
      );
    }
    fill(element, loader(signal, load, "Reading history"));
  }
  read(false);
  return { element };
}
