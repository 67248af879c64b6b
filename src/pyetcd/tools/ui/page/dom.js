// Builds elements. Strings always become text nodes, so no key or value is ever parsed as HTML.

const nodes = (children) => children.flat(Infinity).filter((child) => child || child === 0);

/** Return an element: h("a.entry", { href, onclick }, "text"). Attributes are optional; false ones are left out. */
export function h(selector, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = document.createElement(tag);
  const attributes = children[0]?.constructor === Object ? children.shift() : {};
  for (const [name, value] of Object.entries(attributes)) {
    if (value === false || value == null) continue;
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else element.setAttribute(name, value);
  }
  element.classList.add(...classes);
  return fill(element, children);
}

/** Replace the children of an element, and return it. */
export function fill(element, ...children) {
  element.replaceChildren();
  for (const child of nodes(children)) element.append(child);
  return element;
}

/** Like `fill`, for content that is polled. Unchanged nodes stay, and keep the focus and the selection. */
export function update(element, ...children) {
  const fresh = [...h("div", children).childNodes];
  if (fresh.length !== element.childNodes.length) return void fill(element, fresh);
  [...element.childNodes].forEach((old, index) => {
    const next = fresh[index];
    if (old.isEqualNode(next)) return;
    if (old.cloneNode().isEqualNode(next.cloneNode())) update(old, [...next.childNodes]);
    else old.replaceWith(next);
  });
}

/** Put the children in this order. Those that stay are not moved, so they keep the focus. */
export function arrange(parent, children) {
  const wanted = new Set(children);
  for (const child of [...parent.children]) if (!wanted.has(child)) child.remove();
  let next = parent.firstChild;
  for (const child of children) child === next ? (next = next.nextSibling) : parent.insertBefore(child, next);
}

export function svg(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return fill(element, children);
}

const RING = "M12 3a9 9 0 1 0 0 18a9 9 0 1 0 0-18";
const ICONS = {
  cluster: "M4 4h16v6H4zM4 14h16v6H4zM7 7h1M7 17h1",
  keys: "M3 5h6l2 3h10v11H3z",
  key: "M6 3h8l5 5v13H6zM10 12h5M10 16h5",
  changes: "M2 13h5l3-8 4 14 3-6h5",
  undo: "M4 9h10a5.5 5.5 0 0 1 0 11H8M8 5 4 9l4 4",
  refresh: "M20 12a8 8 0 1 1-2.5-5.8L20 9M20 4v5h-5",
  open: "m9 6 6 6-6 6",
  enter: "M5 12h14M13 6l6 6-6 6",
  leases: `${RING}M12 7v5l4 2`,
  space: `${RING}v9h9M12 12l-6 6`,
  access: "M5 11h14v10H5zM8 11V7a4 4 0 0 1 8 0v4M12 15v2",
  import: "M4 16v4h16v-4M12 15V4M8 8l4-4 4 4",
  download: "M4 16v4h16v-4M12 4v11M8 11l4 4 4-4",
  add: "M12 5v14M5 12h14",
  remove: "M7 7l10 10M17 7 7 17",
  edit: "M4 20l1-5L16 4l4 4L9 19z",
  note: `${RING}M12 11v5M12 8v.1`,
  theme: `${RING}v18M12 9l5-4M12 14l8-6M12 19l9-7`,
  keyboard: "M2 6h20v13H2zM6 10h1M11.5 10h1M17 10h1M8 15h8",
};

export const icon = (name) =>
  svg("svg", { class: "icon", viewBox: "0 0 24 24", "aria-hidden": true }, svg("path", { d: ICONS[name] }));
