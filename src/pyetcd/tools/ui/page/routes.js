// The address holds the state of a view, as in #/keys?prefix=/app/, so links, Back and Reload work.

export function href(view, parameters = {}) {
  const query = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value)).toString();
  return `#/${view}${query && "?"}${query.replaceAll("%2F", "/")}`;
}

export function currentRoute() {
  const [, view, query] = location.hash.match(/^#\/(\w+)\??(.*)$/) ?? [];
  return { view, parameters: Object.fromEntries(new URLSearchParams(query)) };
}

/** Show the current view again, with fresh data. */
export const reload = () => dispatchEvent(new Event("hashchange"));

export function go(view, parameters) {
  if (location.hash !== href(view, parameters)) history.pushState(null, "", href(view, parameters));
  reload();
}
