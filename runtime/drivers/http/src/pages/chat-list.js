// The list of saved chats, in groups by date.

import { button, make } from "./dom.js";

/** @typedef {{ id: string, title: string, updated: number }} Chat `updated` is in microseconds. */
/**
 * @typedef {object} Handlers
 * @property {(chat: Chat) => unknown} open
 * @property {(chat: Chat) => unknown} rename
 * @property {(chat: Chat) => unknown} forget
 */

/** @type {[number, string][]} How many days back each group begins. */
const GROUPS = [
  [0, "Today"],
  [1, "Yesterday"],
  [7, "Previous 7 days"],
  [30, "Previous 30 days"],
];

/**
 * @param {Chat} chat
 * @returns {string}
 */
function groupOf({ updated }) {
  const [at, now] = [new Date(updated / 1000), new Date()];
  const group = GROUPS.find(
    ([days]) => at >= new Date(now.getFullYear(), now.getMonth(), now.getDate() - days),
  );
  return group?.[1] ?? at.toLocaleDateString([], { month: "long", year: "numeric" });
}

/**
 * @param {Chat[]} chats The newest first.
 * @param {string} current The id of the open chat.
 * @param {Handlers} handlers
 * @returns {Element[]}
 */
export function grouped(chats, current, { open, rename, forget }) {
  /** @type {(chat: Chat) => Element} */
  const row = (chat) =>
    make("li", { "data-key": chat.id, class: chat.id === current && "current" }, [
      button(chat.title, () => open(chat), { "aria-current": chat.id === current }),
      button("", () => rename(chat), {
        "aria-label": `Rename ${chat.title}`,
        class: "icon pencil",
      }),
      button("", () => forget(chat), { "aria-label": `Delete ${chat.title}`, class: "icon bin" }),
    ]);
  return [...Map.groupBy(chats, groupOf)].map(([text, some]) =>
    make("div", { "data-key": text }, [make("h2", { text }), make("ul", {}, some.map(row))]),
  );
}
