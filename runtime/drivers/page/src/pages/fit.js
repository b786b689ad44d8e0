// How much of a message's documents the chosen model has room for.

import { ask } from "./api.js";

/** @typedef {{ name: string, context: number }} Model */

const encoder = new TextEncoder();
// Enough to tell prose from tables and one script from another, and counted in a moment.
const SAMPLE_CHARACTERS = 600;
const SAMPLES = 5;
// A model may have to be loaded before it counts.
const COUNT_WAIT_MS = 15_000;
// Tokens that stay free for the answer, unless that is more than a quarter of the context.
const ANSWER_TOKENS = 1_024;
// A sample misjudges the whole by some percent.
const MARGIN = 0.9;

// The last count: a document is checked when it is attached, and again when it is sent.
let counted = { name: "", prompt: "", density: 0 };

/**
 * Tokens for each character of a text. The model counts a sample, so that a long document uses
 * little of a daily limit. Guests, and the models of other programs, get an estimate.
 * @param {string} base
 * @param {Model} model
 * @param {string} text
 * @returns {Promise<number>}
 */
async function density(base, model, text) {
  const step = Math.max(SAMPLE_CHARACTERS, Math.floor(text.length / SAMPLES));
  const pieces = Array.from({ length: SAMPLES }, (_, at) =>
    text.slice(at * step, at * step + SAMPLE_CHARACTERS),
  );
  const prompt = pieces.join("").toWellFormed();
  if (counted.name === model.name && counted.prompt === prompt) return counted.density;
  const signal = AbortSignal.timeout(COUNT_WAIT_MS);
  const options = { body: { model: model.name, prompt }, signal };
  /** @type {{ count?: number }} */
  const { count } = await ask(`${base}tokenize`, options).catch(() => ({}));
  counted = { name: model.name, prompt, density: (count ?? estimate(prompt)) / prompt.length };
  return counted.density;
}

/**
 * Four letters make a token, and most other characters are one.
 * @param {string} text
 * @returns {number}
 */
function estimate(text) {
  const letters = text.match(/[A-Za-z ]/g)?.length ?? 0;
  const alphabets = text.match(/[\u0080-\u07ff]/g)?.length ?? 0;
  return letters / 4 + alphabets / 2 + (text.length - letters - alphabets);
}

/**
 * The share of the documents that fits beside the rest of the chat; 1 if they fit whole.
 * @param {string} base
 * @param {Model} model
 * @param {string} documents
 * @param {string} rest
 * @returns {Promise<number>}
 */
export async function shareThatFits(base, model, documents, rest) {
  const room = model.context - Math.min(ANSWER_TOKENS, model.context / 4);
  // No token is shorter than a byte.
  if (encoder.encode(documents + rest).length <= room) return 1;
  const tokens = (await density(base, model, documents)) * documents.length;
  const share = (room - estimate(rest)) / tokens;
  return share >= 1 ? 1 : Math.max(0, share * MARGIN);
}

/**
 * This share of a text from its beginning, up to the end of a line if one is near.
 * @param {string} text
 * @param {number} share
 * @returns {string}
 */
export function beginning(text, share) {
  const length = Math.floor(text.length * share);
  const line = text.lastIndexOf("\n", length);
  return text.slice(0, line > length * MARGIN ? line : length).toWellFormed();
}
