// Follows a turn that the node runs. Leaving does not stop one whose chat is stored.

import { lines } from "./api.js";

/** @typedef {import("./schema.js").Approval} Approval */
/** @typedef {import("./schema.js").View} View */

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
