// Starts the page: opens the session, draws the sidebar, and shows the view that the address names.
//
// A view is a function (parameters, signal) that returns elements, or a promise of them. The signal aborts when
// the user leaves the view, which stops its requests.

import { call, session, signIn } from "./api.js";
import { fill, h, icon } from "./dom.js";
import { onShortcut, showShortcuts } from "./keyboard.js";
import { currentRoute, href, reload } from "./routes.js";
import { accessView } from "./views/access.js";
import { changesView } from "./views/changes.js";
import { clusterView } from "./views/cluster.js";
import { historyView } from "./views/history.js";
import { importView } from "./views/import.js";
import { keyView } from "./views/key.js";
import { keysView } from "./views/keys.js";
import { leasesView } from "./views/leases.js";
import { spaceView } from "./views/space.js";
import { badge, button, empty, failure, heading } from "./widgets.js";

const VIEWS = [
  { name: "cluster", title: "Cluster", draw: clusterView },
  { name: "keys", title: "Keys", draw: keysView },
  { name: "key", title: "Key", draw: keyView, under: "keys" },
  { name: "history", title: "History", draw: historyView, under: "keys" },
  { name: "changes", title: "Changes", draw: changesView },
  { name: "leases", title: "Leases", draw: leasesView },
  { name: "space", title: "Space", draw: spaceView },
  { name: "access", title: "Access", draw: accessView },
  { name: "import", title: "Import", draw: importView },
];

const main = document.getElementById("view");
const sidebar = document.getElementById("sidebar");
const root = document.documentElement;
const codeInAddress = () => location.hash.match(/^#code=([\w-]+)/)?.[1];
const brand = () => h("div.brand", h("img", { src: "logo.svg", alt: "", width: 28, height: 28 }), "etcdctl ui");
let leaving;

function switchTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  localStorage.theme = root.dataset.theme = (root.dataset.theme || system) === "dark" ? "light" : "dark";
}

function drawSidebar() {
  const links = VIEWS.filter((view) => !view.under).map(({ name, title }) =>
    h("a", { href: href(name) }, icon(name), title),
  );
  const identity = h("small");
  fill(
    sidebar,
    button("Skip to the content", () => main.focus(), { look: ".skip" }),
    brand(),
    h("nav", { "aria-label": "Views" }, links),
    h(
      "div.connection",
      identity,
      session.endpoints.map((endpoint) => h("small", endpoint)),
      h(
        "div.row",
        session.write
          ? badge("Can write", "warn")
          : h("span.badge", { title: "Start etcdctl ui with --write to make changes." }, "Read-only"),
        button("", showShortcuts, { look: ".quiet.optional", symbol: "keyboard", label: "Keyboard shortcuts" }),
        button("", switchTheme, { look: ".quiet", symbol: "theme", label: "Switch between light and dark" }),
      ),
    ),
  );
  call("rights").then(
    ({ user }) => fill(identity, user && ["Signed in as ", h("b", user)]),
    () => identity.remove(),
  );
}

async function drawView() {
  const { view: name, parameters } = currentRoute();
  const view = VIEWS.find((each) => each.name === name) ?? VIEWS[0];
  leaving?.abort();
  const { signal } = (leaving = new AbortController());
  document.title = [parameters.key ?? parameters.prefix, view.title, "etcdctl ui"].filter(Boolean).join(" · ");
  for (const link of sidebar.querySelectorAll("nav a"))
    link.ariaCurrent = link.hash === href(view.under ?? view.name) ? "page" : null;
  const content = h("div.stack", empty("Loading…"));
  fill(main, content).focus({ preventScroll: true });
  scrollTo(0, 0);
  try {
    fill(content, await view.draw(parameters, signal));
  } catch (error) {
    fill(content, heading(view.title, parameters.key), failure(error, button("Try again", reload)));
  }
}

function drawSignedOut(error) {
  const advice = h(
    "p",
    "Run ",
    h("code", "etcdctl ui"),
    " and open the address that it prints. Each address works once.",
  );
  fill(main, h("div.card.stack.welcome", brand(), h("h1", "No session"), h("p", error.message), advice));
}

root.dataset.theme = localStorage.theme ?? "";
const code = codeInAddress();
if (code) history.replaceState(null, "", href("cluster"));
// Pasting a new address with the same port changes only the part behind the #.
addEventListener("hashchange", () => (codeInAddress() ? location.reload() : session.endpoints && drawView()));
signIn(code).then(() => {
  addEventListener("keydown", onShortcut);
  drawSidebar();
  drawView();
}, drawSignedOut);
