// Saves a chat as a file.

import { keysOf, pictures } from "./attachments.js";
import { actions, button, dialog, make, note } from "./dom.js";

/** @typedef {import("./chat-tree.js").Message} Message */
/** @typedef {import("./chat-tree.js").Tree & { system: string, settings: object }} Chat */

/**
 * @param {string} text
 * @returns {string}
 */
function fenced(text) {
  const longest = (text.match(/`+/g) ?? []).reduce((most, it) => Math.max(most, it.length), 2);
  const fence = "`".repeat(longest + 1);
  return `${fence}\n${text}\n${fence}`;
}

/**
 * @param {Message} message
 * @returns {string[]}
 */
function section({ role, content, by, notes }) {
  if (role === "user") {
    /** @type {(all: string, key: string) => string} */
    const picture = (all, key) => (pictures.has(key) ? `![picture](${pictures.get(key)})` : all);
    return ["## You", content.replace(/!\[picture\]\((\w{16})\)/g, picture)];
  }
  const rounds = (notes?.rounds ?? []).flatMap(({ text, calls }) => [
    text,
    ...calls.map((it) => fenced(`${it.name} ${it.arguments}\n\n${it.result}`)),
  ]);
  return [`## ${by || "Answer"}`, ...rounds, content];
}

/** @type {(chat: Chat) => string} */
const asMarkdown = ({ system, stored }) =>
  [...(system ? ["## Instructions", system] : []), ...stored.flatMap(section), ""]
    .filter((it, at, all) => it || at === all.length - 1)
    .join("\n\n");

/** @type {(chat: Chat) => string} */
function asJson({ system, settings, stored, others }) {
  /** @type {string[]} */
  const keys = [...stored, ...others].flatMap((it) => keysOf(it.content));
  const shown = Object.fromEntries(keys.map((key) => [key, pictures.get(key)]));
  return JSON.stringify({ system, settings, messages: stored, others, pictures: shown }, null, 2);
}

/**
 * @param {Chat} chat
 * @param {string} title
 * @param {() => Promise<unknown>} fetchAllPictures
 */
export function exportChat(chat, title, fetchAllPictures) {
  /** @type {(ending: string, write: (chat: Chat) => string) => () => Promise<void>} */
  const save = (ending, write) => async () => {
    await fetchAllPictures();
    const href = URL.createObjectURL(new Blob([write(chat)], { type: "application/octet-stream" }));
    const name = title.replace(/[^\p{L}\p{N}]+/gu, " ").trim() || "Chat";
    /** @type {HTMLElement} */ (make("a", { href, download: `${name}.${ending}` })).click();
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
  };
  dialog("Export this chat", [
    note("Markdown has the messages that you see. JSON also has earlier versions and thoughts."),
    actions(button("Markdown", save("md", asMarkdown)), button("JSON", save("json", asJson))),
  ]);
}
