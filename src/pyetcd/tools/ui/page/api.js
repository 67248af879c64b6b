// Talks to the etcdctl process. `messages.py` describes the format.

/** What the process says about itself: `endpoints`, `write` and its limits. */
export const session = {};

const IDLE_MS = 150;
const RETRY_MS = 2000;

// A tab keeps the token with which it has started. Another tab may store that of a new process on the same port,
// whose cluster is not the one that this tab shows.
let token;

/** End this tab's session. All its further requests are refused, and `app.js` shows the reason. */
export function signOut(reason) {
  if (!token) return;
  token = undefined;
  dispatchEvent(new CustomEvent("signedout", { detail: reason }));
}

/** A failure with a message for the user. `kind` is "session", "offline", or one that `messages.py` names. */
export class Failure extends Error {
  constructor(kind, message, detail) {
    super(message);
    Object.assign(this, { kind, detail });
  }
}

export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

function offline() {
  throw new Failure("offline", "etcdctl ui does not respond. Check that it still runs in your terminal.");
}

async function post(name, secret, body) {
  const headers = { Authorization: `Bearer ${secret}` };
  // With the page's own policy, no-referrer, some browsers would send "Origin: null".
  const request = { method: "POST", headers, body, referrerPolicy: "same-origin" };
  const response = await fetch(`/api/${name}`, request).catch(offline);
  const text = await response.text().catch(offline);
  if (response.ok) return text;
  if (response.status !== 401) throw new Failure("refused", text);
  if (secret === token) signOut("The etcdctl ui that this tab belongs to has ended.");
  throw new Failure("session", text);
}

/** Open the session with the code from the address, or resume the one that this browser has. */
export async function signIn(code) {
  let refusal;
  try {
    token = code ? (localStorage.token = await post("session", code)) : localStorage.token;
  } catch (error) {
    [token, refusal] = [localStorage.token, error];
  }
  Object.assign(session, await call("about").catch((error) => Promise.reject(refusal ?? error)));
}

/** Return the next messages of an action. No request lasts, because all tabs share six connections. */
async function slice(name, body) {
  const lines = (await post(`${name}?sliced`, token, body)).split("\n");
  return lines.filter(Boolean).map((line) => JSON.parse(line));
}

function unlessAborted(promise, signal) {
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal.reason);
    signal?.addEventListener("abort", abort);
    promise.then(resolve, reject).finally(() => signal?.removeEventListener("abort", abort));
  });
}

/** Yield the results of an action as they arrive. Aborting `signal`, or leaving the loop, stops the action. */
export async function* steps(name, parameters = {}, signal = undefined) {
  signal?.throwIfAborted();
  let pending = slice(name, JSON.stringify(parameters));
  try {
    for (;;) {
      const messages = await unlessAborted(pending, signal);
      for (const message of messages) {
        signal?.throwIfAborted();
        if ("error" in message) throw new Failure(message.kind, message.error, message.detail);
        if (message.end) return;
        if ("result" in message) yield message.result;
      }
      const ticket = messages.at(-1)?.more;
      if (!ticket) throw new Failure("failed", "etcdctl ui failed. Its terminal shows the reason.");
      if (messages.length === 1) await sleep(IDLE_MS);
      signal?.throwIfAborted();
      pending = slice("more", ticket);
    }
  } finally {
    const stop = (ticket) => ticket && post("stop", token, ticket);
    pending.then((messages) => stop(messages.at(-1)?.more)).catch(() => {}); // reported above, or of no interest
  }
}

/** Like `call`, for a side note whose failure the view's own request reports. It tries until the cluster answers. */
export async function patiently(name, signal) {
  for (;;) {
    try {
      return await call(name, {}, signal);
    } catch (error) {
      if (signal.aborted || error.kind === "denied") throw error;
      await sleep(RETRY_MS);
    }
  }
}

/** Run an action to its end, and return its last result. */
export async function call(name, parameters, signal) {
  let last;
  for await (last of steps(name, parameters, signal));
  return last;
}
