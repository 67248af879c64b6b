// Runs things that take time: loading with progress, loading on scroll, polling and downloads.

import { sleep, steps } from "./api.js";
import { fill, h } from "./dom.js";
import { number } from "./format.js";
import { button, failure, notice, toast, tryAgain } from "./widgets.js";

const DOWNLOAD_KEPT_MS = 60_000;

/**
 * Run `work({ signal, report })` while `place` shows its progress. `report` takes a step with `done` and `total`.
 * The signal aborts when the user presses Stop, or when `outer` aborts.
 */
export async function withProgress(place, outer, work, { label = "Loading", stoppable = true } = {}) {
  const stop = new AbortController();
  const meter = h("progress", { "aria-label": label });
  const text = h("span", `${label}…`);
  function report({ done, total }, format = number) {
    if (!total) return;
    meter.value = done / total;
    text.textContent = `${label}: ${format(done)} of ${format(total)}`;
  }
  const shown = h("div.row.working", meter, text, stoppable && button("Stop", () => stop.abort()));
  fill(place, shown);
  try {
    return await work({ signal: AbortSignal.any([outer, stop.signal]), report });
  } finally {
    shown.remove();
  }
}

/**
 * Return an element that runs `work` as `withProgress` does, and offers to repeat it after a failure or a stop.
 * If `work` returns true, there is more: it runs again when the element scrolls into view.
 */
export function loader(signal, work, label) {
  const place = h("div");
  const observer = new IntersectionObserver((seen) => seen.at(-1).isIntersecting && load(), { rootMargin: "400px" });
  async function load() {
    observer.disconnect();
    try {
      if (!(await withProgress(place, signal, work, { label })) || signal.aborted) return;
      observer.observe(fill(place, h("div.working", button("Load more", load))));
    } catch (error) {
      const again = tryAgain(error, load);
      fill(place, failure(error, again) || notice("warn", "Stopped. The result is incomplete.", again));
    }
  }
  signal.addEventListener("abort", () => observer.disconnect());
  load();
  return place;
}

/** Call `work` now and then after each pause, while the tab is visible and until `signal` aborts. */
export async function every(pauseMs, signal, work) {
  while (!signal.aborted) {
    if (!document.hidden) await work();
    await sleep(pauseMs);
  }
}

/** Save what an action sends as a file, and return its last step. A failed or stopped action leaves no file. */
export async function download(fileName, action, parameters, { signal, report }, format) {
  const parts = [];
  let step;
  for await (step of steps(action, parameters, signal)) {
    const text = atob(step.result);
    const bytes = new Uint8Array(text.length);
    for (let index = 0; index < text.length; index++) bytes[index] = text.charCodeAt(index);
    parts.push(new Blob([bytes])); // the browser may keep blobs on disk
    report(step, format);
  }
  const href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  h("a", { href, download: fileName }).click();
  setTimeout(() => URL.revokeObjectURL(href), DOWNLOAD_KEPT_MS);
  toast(`Downloaded ${fileName}`);
  return step;
}
