// The turn that the page watches: stopping it, narrowing it, and what it adds to its chat.

import { Refusal, ask, random } from "./api.js";
import { LiveAnswer } from "./chat-answer.js";
import { rememberTools } from "./chat-tools.js";
import { withTip } from "./chat-tree.js";
import { views } from "./chat-turn.js";

/** @typedef {import("./chat-turn.js").View} View */
/** @typedef {import("./chat-storage.js").Chat} Chat */
/**
 * @typedef {object} Page
 * @property {() => boolean} isShown Whether its chat is still open.
 * @property {() => void} onOpen The question has been accepted.
 * @property {(view: View, changes: { hasOnlyGrown: boolean, needsRedraw: boolean }) => void} show
 */

// The node sends a line at least every 15 s. A phone that has slept may never learn that its
// connection is gone.
const SILENCE_MS = 40_000;
// A wait of this length is worth a question about shared prefill.
const LONG_WAIT_MS = 20_000;

export class Running {
  leaving = new AbortController();
  answer = new LiveAnswer();
  /** @type {View | undefined} The last one. */
  view;
  /** @type {import("./chat-errors.js").Failure | null | undefined} */
  error;
  /** @type {string | undefined} The chat's choices when this page asked. */
  choices;
  #isStopped = false;
  // The time during which one computer has read the prompt alone.
  #readingMs = 0;
  /** @type {object | undefined} */
  #narrowed;

  /**
   * @param {string} base
   * @param {string | null} after The message that its question or its answer follows.
   * @param {string | null} [question]
   */
  constructor(base, after, question) {
    this.base = base;
    this.after = after;
    this.question = question;
  }

  /** @type {(what: string, body: object, signal?: AbortSignal) => Promise<{ done?: boolean }>} */
  #tell(what, body, signal) {
    return ask(`${this.base}chat/turns/${this.view?.turn}/${what}`, { body, signal });
  }

  /** @returns {Promise<void>} */
  async stop() {
    this.#isStopped = true;
    if (!this.view) return;
    const told = await this.#tell("stop", {}, AbortSignal.timeout(5_000)).catch(() => null);
    // Its stream may be dead. If the turn still runs, the next poll finds it again.
    if (!told?.done) setTimeout(() => this.leaving.abort(), 500);
  }

  /**
   * What the user takes away applies at once. If the node cannot be told, the answer is stopped.
   * @param {object} change
   * @returns {Promise<void>}
   */
  async narrow(change) {
    const body = (this.#narrowed = { ...this.#narrowed, ...change });
    if (this.view) await this.#tell("narrow", body).catch(() => this.stop());
  }

  /** @returns {boolean} */
  hasWaitedLong() {
    return this.#readingMs >= LONG_WAIT_MS;
  }

  /** @type {(step?: number) => (decision: string) => Promise<unknown>} */
  decider(step) {
    return (decision) => this.#tell("approval", { step, decision });
  }

  /**
   * Follows the turn until it ends, or another chat is opened.
   * @param {(turn: Running) => Promise<Response>} request
   * @param {Page} page
   * @returns {Promise<void>}
   */
  async watch(request, page) {
    let heardAt = Date.now();
    const timer = setInterval(() => {
      this.answer.tick();
      if (this.view && Date.now() - heardAt > SILENCE_MS) this.leaving.abort();
    }, 250);
    try {
      for await (const [view, hasOnlyGrown] of views(await request(this))) {
        const before = this.view;
        const isNowOpen = view.is_open && !before?.is_open;
        if (before?.status.startsWith("Reading, ") && !hasOnlyGrown) this.#readingMs += Date.now() - heardAt;
        [this.view, heardAt] = [view, Date.now()];
        if (!before && this.#isStopped) await this.stop();
        if (!before && this.#narrowed) await this.narrow({});
        if (!hasOnlyGrown) rememberTools(view.listed);
        if (isNowOpen) page.onOpen();
        // A question is sent whole even if its user has opened another chat.
        if (!page.isShown() && view.is_open) break;
        const needsRedraw = isNowOpen || before?.answer.notes.left_out !== view.answer.notes.left_out;
        if (page.isShown()) page.show(view, { hasOnlyGrown, needsRedraw });
      }
      this.error = this.view?.error;
      if (this.view && !this.view.is_over && page.isShown()) throw new Refusal("The answer was interrupted.", "silent");
    } catch (error) {
      if (/** @type {Error} */ (error).name !== "AbortError") this.error = /** @type {Error} */ (error);
    }
    clearInterval(timer);
    this.leaving.abort();
  }

  /** @param {Chat} chat Gets the question that the node has accepted. */
  addQuestion(chat) {
    const { question: content, after: parent } = this;
    this.after = this.view?.question ?? (content ? random(16) : parent);
    this.question = null;
    if (!content || !this.after) return;
    Object.assign(chat, withTip(chat, this.after, [{ role: "user", content, id: this.after, parent }]));
  }

  /**
   * Adds the answer to its chat, unless the node has yet to store it.
   * @param {Chat} chat
   * @param {boolean} isStored
   * @returns {"empty" | "added" | "unsaved"}
   */
  addAnswer(chat, isStored) {
    if (!this.view?.is_open) return "empty";
    const { answer, id, is_over } = this.view;
    if (!(answer.content || answer.notes.thought || answer.notes.rounds)) return "empty";
    if (isStored && !id) return "unsaved";
    const message = { role: "assistant", ...answer, id: id ?? random(16), parent: this.after };
    if (!is_over) message.notes.ending = "interrupted";
    Object.assign(chat, withTip(chat, message.id, [message]));
    return "added";
  }
}
