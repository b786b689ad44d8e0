// What the page says beside an answer about what the model did not see.

import { count } from "./dom.js";

/** @typedef {import("./schema.js").Passage} Passage */

/**
 * How much of each long document the model has read.
 * @param {Passage[]} passages
 * @returns {string}
 */
export function coverage(passages) {
  const parts = [...new Set(passages.map((it) => it.document))].map((name) => {
    const own = passages.filter((it) => it.document === name);
    const bytes = new TextEncoder().encode(own.map((it) => it.text).join("\n\n")).length;
    const percent = Math.min(100, Math.round((100 * bytes) / (own[0].document_bytes ?? 0)));
    if (!own[0].document_bytes) return `parts of ${name}`;
    return `${percent < 1 ? "less than 1" : percent} % of ${name}`;
  });
  return `The model read ${new Intl.ListFormat("en").format(parts)}: ${count(passages.length, "passage")}`;
}

/**
 * @param {{ tool_tokens?: number, context?: number }} notes
 * @returns {string} Empty if the tools leave enough room.
 */
export function crowding({ tool_tokens = 0, context = 0 }) {
  if (!context || tool_tokens <= context / 2) return "";
  const percent = Math.min(99, Math.round((100 * tool_tokens) / context));
  return `The tools fill about ${percent} % of the model’s context, so it sees little of the chat and of their results. Untick some under “Tools”.`;
}
