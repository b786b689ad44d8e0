// How a page asks its node. Paths have no slash at their beginning: another server may show the
// page below a path of its own.

import { askForKey, isUnencrypted, storedKey } from "./login.js";

// Safari has these only since iOS 17.4.
Map.groupBy ??= (all, keyOf) => {
  const groups = new Map();
  for (const it of all) {
    const key = keyOf(it);
    groups.set(key, groups.get(key) ?? []).get(key).push(it);
  }
  return groups;
};
Promise.withResolvers ??= () => {
  const parts = {};
  parts.promise = new Promise((resolve, reject) => Object.assign(parts, { resolve, reject }));
  return parts;
};

export const random = (bytes) =>
  Array.from(crypto.getRandomValues(new Uint8Array(bytes)), (byte) =>
    byte.toString(16).padStart(2, "0"),
  ).join("");

// Several people may use one node: this token opens the chats of this browser.
const browser = localStorage.getItem("browser") ?? random(16);
localStorage.setItem("browser", browser);

// What the node says in place of an answer, or that it says nothing: `code` is `silent` then.
export class Refusal extends Error {
  constructor(message, code, status, reason) {
    super(message);
    Object.assign(this, { code, status, reason });
  }
}

export function silence() {
  if (localStorage.getItem("phone") && isUnencrypted()) {
    const why = "Cannot reach the computer. Check that it is on, and that you are on the same Wi-Fi.";
    return new Refusal(`${why} If that does not help, scan a new code.`, "silent");
  }
  const why = sessionStorage.getItem("guest")
    ? "Cannot reach the computer. It may be off, or this link may have expired."
    : "Cannot reach mesh-node. Check that it is still running.";
  return new Refusal(why, "silent");
}

// Asks the node, with the key of a login or the one that its owner has set.
export async function call(path, { body, more, ...options } = {}) {
  const isPhone = localStorage.getItem("phone") && !location.pathname.endsWith("/chat");
  const key = (isPhone ? null : storedKey()) ?? localStorage.getItem("login") ?? "";
  const isFile = body instanceof Blob || body instanceof FormData;
  const headers = { "X-Mesh-Browser": browser, ...more };
  if (!isFile) headers["Content-Type"] = "application/json";
  // No key has other letters, and no header takes them.
  if (/^[ -~]+$/.test(key)) headers.Authorization = `Bearer ${key}`;
  const method = body ? "POST" : "GET";
  const sent = { method, body: isFile ? body : JSON.stringify(body), headers, ...options };
  const response = await fetch(path, sent).catch((error) => {
    throw error.name === "AbortError" ? error : silence();
  });
  if (response.ok) return response;
  const { error } = await response.json().catch(() => ({}));
  if (response.status === 401) localStorage.removeItem("guest");
  const isRefused = response.status === 401 || (error?.code === "too_many_logins" && !isPhone);
  const isKeyed = isRefused && error?.code !== "login_required";
  if (isKeyed && !sessionStorage.getItem("guest")) {
    await askForKey();
    throw new Refusal("Reload this page to log in.", "no_key", 401);
  }
  const why = error?.message ?? `The computer reported an error (${response.status}).`;
  throw new Refusal(why, error?.code, response.status, error?.reason);
}

// Longer than the slowest command waits for other computers.
const WAIT_MS = 120_000;

export async function ask(path, options = {}) {
  const response = await call(path, { signal: AbortSignal.timeout(WAIT_MS), ...options });
  return response.json().catch(() => Promise.reject(silence()));
}

// The lines of a response, as many at a time as have arrived.
export async function* lines(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { value, done } = await reader.read().catch((error) => {
      throw error.name === "AbortError" ? error : silence();
    });
    if (done) return;
    const some = value.split("\n");
    some[0] = rest + some[0];
    rest = some.pop();
    yield some;
  }
}
