// The form that asks for a key, and where the browser keeps that key.

import { button, dialog, field, make, note } from "./dom.js";

/** @type {Promise<void> | null} */
let asking = null;

/**
 * Whether a page or a link travels unencrypted.
 * @param {string} [url]
 * @returns {boolean}
 */
export const isUnencrypted = (url = location.href) => !url.startsWith("https:");

/** @returns {string | null} */
export const storedKey = () => sessionStorage.getItem("key") ?? localStorage.getItem("key");

/** @returns {void} */
function forgetKey() {
  sessionStorage.removeItem("key");
  localStorage.removeItem("key");
}

/**
 * @param {Record<string, string>} values
 * @returns {Promise<void>}
 */
async function logIn({ key: typed, stay }) {
  const key = typed.trim();
  if (!/^[!-~]+$/.test(key)) throw new Error("A key has no spaces or accents. Paste it again.");
  const path = location.pathname.endsWith("/chat") ? "v1/models" : "api/seen";
  // A balancer sends all requests with this header to the entry that has served the page.
  const browser = { "X-Mesh-Browser": localStorage.getItem("browser") ?? "" };
  const response = await fetch(path, { headers: { Authorization: `Bearer ${key}`, ...browser } });
  if (!response.ok) {
    const { error } = await response.json().catch(() => ({}));
    throw new Error(error?.message ?? `The computer reported an error (${response.status}).`);
  }
  forgetKey();
  (stay ? localStorage : sessionStorage).setItem("key", key);
  location.reload();
}

/**
 * Shows the form once for all refused requests. A login reloads the page.
 * @returns {Promise<void>} Settles when the form closes.
 */
export function askForKey() {
  asking ??= new Promise((resolve) => {
    /** @type {(text: string, name: string, attributes: object) => Element} */
    const input = field;
    const fields = [
      note(storedKey() ? "Your key no longer works." : "Enter the key that you were given.", ""),
      input("Key", "key", { type: "password", autocomplete: "current-password", required: true }),
      input("Stay logged in on this device", "stay", { type: "checkbox" }),
    ];
    forgetKey();
    const box = dialog("Log in", fields, { action: "Log in", submit: logIn });
    box.addEventListener("close", () => resolve());
  });
  return asking;
}

/** @returns {Element} The other way to log in, for a node that has an API key. */
export const keyButton = () => make("p", {}, [button("Enter the API key", askForKey)]);

/**
 * Shows who uses the chat page: a guest, or somebody who can log out.
 * @param {HTMLElement} header
 * @returns {void}
 */
export function fillHeader(header) {
  const logOut = () => {
    forgetKey();
    location.reload();
  };
  const text = isUnencrypted() ? "Guest chat · Not encrypted" : "Guest chat";
  header.hidden = !storedKey();
  header.append(
    sessionStorage.getItem("guest") ? note(text) : make("p", {}, [button("Log out", logOut)]),
  );
}
