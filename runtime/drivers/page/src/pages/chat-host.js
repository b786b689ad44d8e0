// What the chat offers on the page of a user who manages the computer: why there is no model,
// the download of one that reads pictures or hears speech, and help with long messages.

import * as catalog from "./catalog.js";
import { button, make, size } from "./dom.js";
import * as inventory from "./inventory.js";
import { showCode } from "./linked.js";
import { session } from "./node.js";

export { offerSharedPrefill } from "./helpers.js";

/**
 * @typedef {object} Advice
 * @property {string} text
 * @property {Element | false} [next]
 */

/** @returns {Element | false} */
export const linkButton = () => !session.phone && button("Link my other computer", showCode);

/** @returns {Promise<Advice>} */
export async function noModel() {
  await Promise.all([inventory.load(), catalog.load()]);
  const download = catalog.ownDownloads().find(({ state }) => state === "running");
  if (download) return { text: `Getting ${download.asked}: ${catalog.progressOf(download)}` };
  const { text, needsModel, isRemoved } = inventory.whyNoModel();
  if (isRemoved) return { text, next: make("a", { href: "#/computers", text: "Join or leave" }) };
  if (!needsModel) return { text, next: inventory.searchButton() };
  return { text, next: make("a", { href: "#/models", text: "Choose a model" }) };
}

/**
 * The offer of a model for an input, or how far its download is.
 * @param {"image" | "audio"} input
 * @returns {Promise<Advice>}
 */
export async function offerFor(input) {
  await catalog.load();
  const model = input === "audio" ? catalog.SPEECH : catalog.suggestions().find((it) => it.best);
  if (!model) return { text: "" };
  const download = catalog.ownDownloads().find(({ asked }) => asked === model.repository);
  if (download?.state === "running") {
    return { text: `Getting ${model.name}: ${catalog.progressOf(download)}` };
  }
  const get = () => catalog.here().get(model.repository);
  const next = button(`Get ${model.name} (${size(model.bytes)})`, get, { class: "main" });
  return { text: download?.state === "failed" ? catalog.progressOf(download) : "", next };
}
