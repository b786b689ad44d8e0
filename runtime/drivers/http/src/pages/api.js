// How a page asks its node. Paths have no slash at their beginning: another server may show the
// page below a path of its own.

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
  if (localStorage.getItem("phone")) {
    return new Refusal("The computer is off, or your time has ended: scan a new code.", "silent");
  }
  const why = sessionStorage.getItem("guest")
    ? "There is no answer: this link has ended, or the computer is off."
    : "The computer does not answer: is mesh-node still running on it?";
  return new Refusal(why, "silent");
}

// Asks the node, with the key of a login or the one that its owner has set.
export async function call(path, { body, ...options } = {}) {
  const key = sessionStorage.getItem("key") ?? localStorage.getItem("login") ?? "";
  const isFile = body instanceof Blob || body instanceof FormData;
  const headers = { "X-Mesh-Browser": browser };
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
  const isKeyed = response.status === 401 && error?.code !== "login_required";
  if (isKeyed && !sessionStorage.getItem("guest")) {
    const given = prompt(`${key && "That is not its key. "}This computer wants its API key:`);
    if (!given) throw new Refusal("Load this page again to enter the API key.", "no_key", 401);
    sessionStorage.setItem("key", given.trim());
    return call(path, { body, ...options });
  }
  const why = error?.message ?? `the computer answers with ${response.status}`;
  throw new Refusal(why, error?.code, response.status, error?.reason);
}

// Longer than the slowest command waits for other computers.
const WAIT_MS = 120_000;

export async function ask(path, options = {}) {
  const response = await call(path, { signal: AbortSignal.timeout(WAIT_MS), ...options });
  return response.json().catch(() => Promise.reject(silence()));
}
