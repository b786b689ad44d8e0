// An answer with its passages, thoughts and tool calls, stored or still growing.

import { coverage, crowding } from "./chat-notes.js";
import { actions, button, fill, make, sentence } from "./dom.js";
import { Growing, markdown } from "./markdown.js";

/** @typedef {import("./schema.js").Call} Call */
/** @typedef {{ thought?: string, thought_ms?: number }} Thought */
/** @typedef {Partial<import("./schema.js").Notes>} Notes */
/** @typedef {{ content: string, by: string, notes: Notes }} Answer */

/** @type {Record<string, string>} */
export const ENDINGS = {
  stopped: "This answer was stopped.",
  interrupted: "This answer was interrupted.",
  cut: "The model ran out of room for this answer.",
  failed: "This answer could not be finished.",
  limit: "The model was stopped after too many tool calls.",
  unapproved: "The call was not approved within an hour.",
};

// Longer than a double click.
const READ_MS = 600;

/** @type {Record<string, string>} */
const STATES = {
  waiting: "waiting",
  running: "running…",
  done: "done",
  failed: "failed",
  refused: "refused",
  declined: "declined",
  not_run: "not run",
  aborted: "interrupted",
};

/**
 * A text in which no character can hide or reorder another.
 * @param {string} text
 * @returns {string}
 */
const visible = (text) =>
  text.replace(/(?![\n\t])[\p{C}\p{Zl}\p{Zp}]/gu, (it) => `\\u{${it.codePointAt(0)?.toString(16)}}`);

/** @type {(text: string) => Element} */
const exactly = (text) => make("div", { class: "raw exact", text: visible(text) });

/** @type {(summary: string, kind: string, children: (Element | false)[]) => Element} */
const folded = (summary, kind, children) =>
  make("details", { class: kind }, [make("summary", { text: summary }), ...children]);

/** @type {(ms: number | undefined) => string} */
const seconds = (ms = 0) => `${Math.round(ms / 1000)} s`;

/** @type {(it: Thought) => Element | false} */
const thoughts = ({ thought, thought_ms }) =>
  Boolean(thought) &&
  folded(`Thought for ${seconds(Math.max(1000, thought_ms ?? 0))}`, "thoughts", [
    make("div", { class: "raw", text: thought }),
  ]);

/** @type {(call: Call) => Element} */
const called = ({ name, arguments: given, state, result }) =>
  folded(`${visible(name)}: ${STATES[state] ?? state}`, `call ${state}`, [
    exactly(given),
    Boolean(result) && make("div", { class: "raw exact", text: result }),
  ]);

/**
 * What stands before an answer's last thoughts and text.
 * @param {Notes} notes
 * @returns {(Element | false)[]}
 */
function before(notes) {
  const [{ passages = [], ranked_by, rounds = [] }, crowded] = [notes, crowding(notes)];
  const how = ranked_by ? `by words, and by meaning with ${ranked_by}` : "by words";
  const found = passages.flatMap(({ document, percent, page, headings, text }) => [
    make("small", { text: `${document}, ${page ? `page ${page}` : `at ${percent} %`}` }),
    make("blockquote", { class: "raw", text: headings ? `${headings}\n${text}` : text }),
  ]);
  return [
    passages.length > 0 &&
      folded(coverage(passages), "passages", [
        make("p", { text: `The model saw only these passages. They were found ${how}.` }),
        ...found,
      ]),
    Boolean(crowded) && make("p", { class: "ending", text: crowded }),
    ...rounds.flatMap((it) => [
      thoughts(it),
      Boolean(it.text) && markdown(it.text),
      ...it.calls.map(called),
    ]),
  ];
}

/**
 * @param {{ content: string, by?: string, notes?: Notes }} answer
 * @param {Element} buttons
 * @returns {Element}
 */
export function answerArticle({ content, by = "", notes = {} }, buttons) {
  const ending = ENDINGS[notes.ending ?? ""];
  const line = make("span", { text: by.replace(/(; tool calls \w+)?(; unfinished)?$/, "") });
  return make("article", { "aria-label": "Answer" }, [
    ...before(notes),
    thoughts(notes),
    markdown(content),
    Boolean(ending) && make("p", { class: "ending", text: `${ending} ${notes.error ? sentence(notes.error) : ""}`.trim() }),
    make("footer", {}, [line, buttons]),
  ]);
}

/**
 * @param {import("./chat-turn.js").Approval} approval
 * @param {((decision: string) => Promise<unknown>) | null} decide Nothing on a phone.
 * @returns {Element}
 */
function question({ tool, arguments: given, place, by, is_own }, decide) {
  const rows = Object.entries(given).flatMap(([name, value]) => [
    make("dt", { text: visible(name) }),
    make("dd", {}, [exactly(typeof value === "string" ? value : JSON.stringify(value))]),
  ]);
  const shownAt = performance.now();
  // The second half of a double click would approve the next call unseen.
  /** @type {(text: string, decision: string, kind?: string) => Element} */
  const choice = (text, decision, kind) =>
    button(text, () => performance.now() > shownAt + READ_MS && decide?.(decision), { class: kind });
  const others = is_own ? "" : " “Always” covers only calls that your own computers write.";
  return make("div", { class: "approval", role: "group", "aria-label": "Approval" }, [
    make("strong", { text: `Run ${visible(tool)} in ${place}?` }),
    make("dl", {}, rows),
    make("p", { text: `This call comes from ${by}, which will see its result.${others}` }),
    decide
      ? actions(
          choice("Once", "once", "main"),
          choice("Always for this command", "always"),
          choice("No", "no"),
        )
      : make("p", { text: "Approve or decline it in a browser on the computer that runs mesh-node." }),
  ]);
}

/** An answer that is being written. */
export class LiveAnswer {
  #before = make("div");
  #summary = make("summary");
  #thought = new Text();
  #thoughts = make("details", { class: "thoughts", hidden: true }, [
    this.#summary,
    make("div", { class: "raw" }, [this.#thought]),
  ]);
  #text = new Growing();
  #shown = { rounds: 0, length: 0 };
  #approval = make("div");
  /** @type {number | undefined} That of the call which is shown there. */
  #step;
  /** When the thoughts began, while they go on. */
  #since = 0;
  // A screen reader reads it once it is whole.
  element = make("article", { "aria-label": "Answer", "aria-busy": true }, [
    this.#before,
    this.#thoughts,
    this.#text.element,
    this.#approval,
  ]);

  /** Keeps the timer running between two tokens. */
  tick() {
    if (this.#since) this.#summary.textContent = `Thinking, ${seconds(Date.now() - this.#since)}`;
  }

  /**
   * @param {import("./chat-turn.js").View} view
   * @param {boolean} hasOnlyGrown
   * @param {((decision: string) => Promise<unknown>) | null} decide
   */
  show({ answer: { content, notes }, is_thinking, approval }, hasOnlyGrown, decide) {
    const { thought = "", thought_ms = 0, rounds = [] } = notes;
    if (rounds.length !== this.#shown.rounds) {
      const next = new Growing();
      this.#text.element.replaceWith(next.element);
      [this.#text, this.#thought.data, this.#shown.length] = [next, "", 0];
    }
    if (!hasOnlyGrown) {
      fill(this.#before, before(notes));
    }
    if (approval?.step !== this.#step) {
      this.#step = approval?.step;
      this.#approval.replaceChildren(approval ? question(approval, decide) : "");
      // A long call is read from its beginning.
      if (approval) requestAnimationFrame(() => this.#approval.scrollIntoView({ block: "start" }));
    }
    this.#thought.appendData(thought.slice(this.#thought.length));
    this.#thoughts.toggleAttribute("hidden", !thought);
    this.#since = is_thinking ? this.#since || Date.now() - thought_ms : 0;
    if (thought) this.#summary.textContent = `Thought for ${seconds(Math.max(1000, thought_ms))}`;
    this.tick();
    if (content.length > this.#shown.length) this.#text.add(content.slice(this.#shown.length));
    this.#shown = { rounds: rounds.length, length: content.length };
  }
}
