// Follows a turn that the node runs. Leaving does not stop one whose chat is stored.

import { lines } from "./api.js";

/**
 * @typedef {object} Approval
 * @property {number} step
 * @property {string} tool
 * @property {Record<string, unknown>} arguments
 * @property {string} place
 * @property {string} by
 * @property {boolean} is_own
 */
/**
 * @typedef {object} View
 * @property {string} turn
 * @property {boolean} is_open Whether the question is accepted.
 * @property {string | null} question Its id.
 * @property {import("./chat-answer.js").Answer} answer
 * @property {string} status
 * @property {boolean} is_thinking
 * @property {Record<string, string[]>} [listed] The names of each server's tools.
 * @property {Approval | null} approval
 * @property {{ code: string, reason?: string, message: string } | null} error
 * @property {boolean} is_over
 * @property {string | null} id That of the stored answer.
 */

/**
 * A line leaves out what earlier ones have said of rounds and calls.
 * @param {{ calls: object[] }[]} rounds
 * @param {{ calls: object[] }[]} earlier
 */
function restore(rounds, earlier) {
  for (const [at, round] of rounds.entries()) {
    const calls = round.calls.map((it, place) => ({ ...earlier[at]?.calls[place], ...it }));
    rounds[at] = { ...earlier[at], ...round, calls };
  }
}

/**
 * Gives the turn after each change, and whether only its text has grown.
 * @param {Response} response
 * @returns {AsyncGenerator<[View, boolean]>}
 */
export async function* views(response) {
  /** @type {View | null} */
  let view = null;
  for await (const some of lines(response)) {
    let hasOnlyGrown = true;
    for (const text of some) {
      const line = JSON.parse(text);
      if (line.answer) {
        restore(line.answer.notes.rounds ?? [], view?.answer.notes.rounds ?? []);
        [view, hasOnlyGrown] = [line, false];
      } else if (view) {
        const { answer } = view;
        answer.content += line.text;
        answer.notes.thought = (answer.notes.thought ?? "") + line.thought;
        answer.notes.thought_ms = line.thought_ms;
      }
    }
    if (view) yield [view, hasOnlyGrown];
  }
}
