// Starts the page: opens the session, draws the sidebar, and shows the view that the address names.
//
// A view is a function (parameters, signal) that returns elements, or a promise of them. The signal aborts when
// the user leaves the view, which stops its requests. A view may pass a function to its third argument. That
// function gets each new address of the view first, and returns true if it has shown it in place. `resume` returns
// the parameters for the view's link in the sidebar.

import { patiently, session, signIn } from "./api.js";
import { fill, h, icon } from "./dom.js";
import { onShortcut, showShortcuts } from "./keyboard.js";
import { startPulse, statusLine, troubleBanner } from "./pulse.js";
import { currentRoute, href, reload } from "./routes.js";
import { accessView } from "./views/access.js";
import { changesView, followed, stopChanges } from "./views/changes.js";
import { clusterView } from "./views/cluster.js";
import { importView } from "./views/import.js";
import { keysView } from "./views/keys.js";
import { leasesView } from "./views/leases.js";
import { spaceView } from "./views/space.js";
import { undoView } from "./views/undo.js";
import { badge, button, empty, failure, heading, tryAgain } from "./widgets.js";

const VIEWS = [
  { name: "cluster", title: "Cluster", draw: clusterView },
  { name: "keys", title: "Keys", draw: keysView },
  { name: "key", title: "Key", draw: keysView, under: "keys" },
  { name: "history", title: "History", draw: keysView, under: "keys" },
  { name: "changes", title: "Changes", draw: changesView, resume: followed },
  { name: "undo", title: "Undo", draw: undoView },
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
const running = new AbortController(); // aborts when the session ends
let shown; // the view's `draw`, its AbortController, and its `showInPlace`

function switchTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  localStorage.theme = root.dataset.theme = (root.dataset.theme || system) === "dark" ? "light" : "dark";
}

function drawSidebar() {
  const links = VIEWS.filter((view) => !view.under).map(({ name, title }) =>
    h("a", { href: href(name), "data-view": name }, icon(name), title),
  );
  const identity = h("small");
  fill(
    sidebar,
    button("Skip to the content", () => main.focus(), { look: ".skip" }),
    brand(),
    h("nav", { "aria-label": "Views" }, links),
    h(
      "div.connection",
      statusLine,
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
  patiently("rights", running.signal).then(
    ({ user }) => fill(identity, user && ["Signed in as ", h("b", user)]),
    () => identity.remove(),
  );
}

function markLinks(current) {
  for (const link of sidebar.querySelectorAll("nav a")) {
    const { name, resume } = VIEWS.find((each) => each.name === link.dataset.view);
    link.href = href(name, resume?.());
    link.ariaCurrent = name === (current.under ?? current.name) ? "page" : null;
  }
}

/** `isReload` asks for fresh data, as after a write. */
async function drawView(isReload) {
  const { view: name, parameters } = currentRoute();
  const view = VIEWS.find((each) => each.name === name) ?? VIEWS[0];
  document.title = [parameters.key ?? parameters.prefix, view.title, "etcdctl ui"].filter(Boolean).join(" · ");
  if (shown?.draw === view.draw && shown.showInPlace?.(parameters, isReload)) return;
  shown?.leaving.abort();
  const own = (shown = { draw: view.draw, leaving: new AbortController() });
  if (view.draw !== changesView && view.draw !== keysView) stopChanges();
  const content = h("div.stack", empty("Loading…"));
  fill(main, troubleBanner, content).focus({ preventScroll: true });
  scrollTo(0, 0);
  try {
    const drawn = view.draw(parameters, own.leaving.signal, (show) => (own.showInPlace = show));
    markLinks(view);
    fill(content, await drawn);
  } catch (error) {
    fill(content, heading(view.title, parameters.key), failure(error, tryAgain(error, reload)));
  }
}

/** An open dialog stays, so that what the user has typed can be copied. */
function drawSignedOut(reason) {
  running.abort();
  shown?.leaving.abort();
  stopChanges();
  fill(sidebar);
  const advice = h(
    "p",
    "Run ",
    h("code", "etcdctl ui"),
    " and open the address that it prints. Each address works once.",
  );
  fill(main, h("div.card.stack.welcome", brand(), h("h1", "No session"), h("p", reason), advice));
}

root.dataset.theme = localStorage.theme ?? "";
const code = codeInAddress();
if (code) history.replaceState(null, "", href("cluster"));
// Pasting a new address with the same port changes only the part behind the #.
addEventListener("hashchange", () => codeInAddress() && location.reload());
signIn(code).then(
  () => {
    const { signal } = running;
    addEventListener("signedout", (event) => drawSignedOut(event.detail));
    addEventListener("hashchange", (event) => codeInAddress() || drawView(!event.isTrusted), { signal });
    addEventListener("keydown", onShortcut, { signal });
    startPulse(signal);
    drawSidebar();
    drawView();
  },
  (error) => drawSignedOut(error.message),
);
