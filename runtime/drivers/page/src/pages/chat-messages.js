// The messages of the open chat, with their buttons.

import { shown, split } from "./attachments.js";
import { ENDINGS, answerArticle } from "./chat-answer.js";
import { nextVersion, versionOf, withTip } from "./chat-tree.js";
import { actions, button, copyButton, count, make, note } from "./dom.js";

/** @typedef {import("./chat-tree.js").Message} Message */
/** @typedef {import("./chat-answer.js").Answer & { parent: string | null }} Unsaved */
/** @typedef {import("./chat-tree.js").Tree & { showLimit: number, unsaved?: Unsaved | null }} Chat */
/** @typedef {import("./chat-running.js").Running | null} Running */
/**
 * @typedef {object} Page
 * @property {(asked: { parent: string | null }) => unknown} answer
 * @property {(at: number) => void} edit
 * @property {(tip: string) => unknown} showVersion
 * @property {() => void} showEarlier
 */

/**
 * @param {Message[]} all
 * @param {number} at
 * @param {Chat | null} idle The chat, unless it is being answered.
 * @param {Page} page
 * @returns {Element}
 */
function article(all, at, idle, page) {
  const { role, content, id = null, parent = null, notes } = all[at];
  const tip = idle && all[at] === idle.stored[at] && nextVersion(idle, at);
  const other = tip
    ? [make("span", { class: "quiet", text: versionOf(idle, at) }), button("Other version", () => page.showVersion(tip), { class: "small" })]
    : [];
  /** @type {(label: string, parent: string | null) => Element | null | false} */
  const small = (label, parent) =>
    idle && at === all.length - 1 && button(label, () => void page.answer({ parent }), { class: "small" });
  if (role === "user") {
    const { said, parts } = split(content);
    const editing = idle && button("Edit", () => page.edit(at), { class: "small" });
    const words = said && make("div", { class: "raw", text: said });
    const buttons = actions(copyButton(said, "the message"), editing, small("Try again", id), ...other);
    return make("article", { class: "own", "aria-label": "You" }, [...parts.map(shown), words, buttons]);
  }
  const more = ENDINGS[notes?.ending ?? ""] && small("Continue", id);
  return answerArticle(all[at], actions(more, copyButton(content, "the message"), small("Regenerate", parent), ...other));
}

/**
 * The current branch, or the one that a running turn answers.
 * @param {Chat} chat
 * @param {Running} running
 * @param {Page} page
 * @returns {Element[]}
 */
export function articles(chat, running, page) {
  const all = running ? withTip(chat, running.after).stored : chat.stored;
  if (running?.question) all.push({ role: "user", content: running.question });
  if (!all.length) {
    const about = make("small", { text: "Answers come from the computers in your network." });
    return [make("p", { class: "empty", text: "What can I help with?" }, [about])];
  }
  const from = Math.max(0, all.length - chat.showLimit);
  const list = all.slice(from).map((_, at) => article(all, from + at, running ? null : chat, page));
  const { left_out = 0 } = (running?.view?.answer ?? all.findLast((it) => it.notes))?.notes ?? {};
  const line = `This chat is too long for the model, so it does not see the first ${count(left_out, "message")}.`;
  if (left_out) list.splice(Math.max(0, left_out - from), 0, note(line, "left-out"));
  const [last, { unsaved }] = [all[all.length - 1], chat];
  if (!running && last.role === "user") {
    if (unsaved && unsaved.parent === last.id) {
      list.push(answerArticle({ ...unsaved, by: "Not saved yet" }, actions(copyButton(unsaved.content, "the message"))));
    } else list.push(note("This question was not answered.", "ending"));
  }
  return from ? [actions(button("Show earlier messages", page.showEarlier)), ...list] : list;
}
