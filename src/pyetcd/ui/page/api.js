// Talks to the etcdctl process. `messages.py` describes the format.

/** What the process says about itself: `endpoints`, `write` and its limits. */
export const session = {};

/** A failure with a message for the user. `kind` is "session", "offline", or one that `messages.py` names. */
export class Failure extends Error {
  constructor(kind, message) {
    super(message);
    this.kind = kind;
  }
}

function offline(error) {
  if (error.name === "AbortError") throw error;
  throw new Failure("offline", "etcdctl ui does not respond. Check that it still runs in your terminal.");
}

async function post(name, secret, body, signal) {
  const headers = { Authorization: `Bearer ${secret}` };
  // With the page's own policy, no-referrer, some browsers would send "Origin: null".
  const request = { method: "POST", headers, body, signal, referrerPolicy: "same-origin" };
  const response = await fetch(`/api/${name}`, request).catch(offline);
  if (response.ok) return response;
  throw new Failure(response.status === 401 ? "session" : "refused", await response.text());
}

/** Open the session with the code from the address, or resume the one that this browser has. */
export async function signIn(code) {
  let refusal;
  try {
    if (code) localStorage.token = await (await post("session", code)).text();
  } catch (error) {
    refusal = error;
  }
  Object.assign(session, await call("about").catch((error) => Promise.reject(refusal ?? error)));
}

/** Yield the results of an action as they arrive. Aborting `signal`, or leaving the loop, stops the action. */
export async function* steps(name, parameters = {}, signal = undefined) {
  const response = await post(name, localStorage.token, JSON.stringify(parameters), signal);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  let complete = false;
  try {
    for (let part; !(part = await reader.read().catch(offline)).done;) {
      const lines = part.value.split("\n");
      lines[0] = rest + lines[0];
      rest = lines.pop();
      for (const line of lines) {
        signal?.throwIfAborted();
        const message = JSON.parse(line);
        if ("error" in message) throw new Failure(message.kind, message.error);
        if (message.end) complete = true;
        else yield message.result;
      }
    }
  } finally {
    reader.cancel().catch(() => {}); // a broken stream has been reported above
  }
  if (!complete) throw new Failure("failed", "etcdctl ui failed. Its terminal shows the reason.");
}

/** Run an action to its end, and return its last result. */
export async function call(name, parameters, signal) {
  let last;
  for await (last of steps(name, parameters, signal));
  return last;
}
