// The other computers that this one may manage, as places for a model that is too large for it.

import { button } from "./dom.js";
import { all, fitting, status, titleOf } from "./inventory.js";
import { question, slow, task } from "./node.js";

// Each is asked, and a community can have hundreds of computers.
const ASKED_MAX = 8;

/** @returns {string[]} Those with more memory than this one, the largest first. */
function larger() {
  /** @type {(id: string) => number} */
  const holds = (id) => all()[id]?.holds_bytes ?? 0;
  const ids = Object.keys(all()).filter((id) => holds(id) > holds(status().node));
  return ids.toSorted((a, b) => holds(b) - holds(a)).slice(0, ASKED_MAX);
}

const managed = slow(30_000, async () => {
  const ids = larger();
  const asked = ids.map((computer) => question("manage", { computer, action: "show" }));
  const answers = await Promise.allSettled(asked);
  return ids.filter((_, at) => answers[at].status === "fulfilled");
});

/** @returns {void} The page does not wait for a computer that has stopped answering. */
export const load = () => void managed.load(larger().join());

/**
 * The button for a model that one of them has room for by itself.
 * @param {string} model What the downloader is asked for.
 * @param {number} bytes
 * @returns {Element | undefined}
 */
export function offer(model, bytes) {
  /** @type {string[]} */
  const ids = managed.value ?? [];
  const computer = ids.find((id) => fitting(bytes).includes(id));
  if (!computer) return undefined;
  const get = async () => {
    await task("manage", { computer, action: { get: model } });
    location.hash = `#/computers/${computer}`;
  };
  return button(`Get it on ${titleOf(computer)}`, get, { class: "main offer" });
}
