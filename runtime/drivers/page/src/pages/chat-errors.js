// Why a question has no whole answer, in the page's words.

import { sentence } from "./dom.js";

/** @typedef {Partial<import("./schema.js").ErrorObject> & { message: string }} Failure */

const OFFLINE = "No computer that has this model is online.";
/** @type {Record<string, string>} */
const KNOWN = {
  busy: "Every computer that has this model is busy.",
  loading: "The model is still loading. Try again in a moment.",
  no_provider: OFFLINE,
  model_not_found: OFFLINE,
  no_image_input: "This model cannot read pictures.",
  peer_failed: "The computer that was answering went offline, and no other one could take over.",
};
const NOT_LINKED =
  "None of your own computers can run this model right now. Another computer counts as yours once it is linked to this one.";

/**
 * @param {Failure} failure
 * @param {boolean} isOnlyMine Whether the chat is restricted to its user's linked computers.
 * @returns {{ text: string, needsLink: boolean }}
 */
export function explanation({ code = "", reason, message }, isOnlyMine) {
  const needsLink = isOnlyMine && reason === "outside_audience";
  return { text: needsLink ? NOT_LINKED : (KNOWN[reason ?? code] ?? sentence(message)), needsLink };
}
