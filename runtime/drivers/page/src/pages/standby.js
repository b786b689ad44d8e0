// The switch that lets an idle computer keep up with this computer's long conversations.

import { ask } from "./api.js";
import { make, toggle } from "./dom.js";
import { status } from "./inventory.js";
import { change, slow, titleOf } from "./node.js";

/** @typedef {{ id: string, computers: unknown[] }} Network */

/** @returns {Network[]} */
const shared = () => status().networks.filter((it) => it.computers.length > 1);

/** @type {(id: string) => Promise<[string, boolean]>} */
const read = async (id) => [id, (await ask(`api/network?network=${id}`)).standby];
const settings = slow(10_000, async () =>
  Object.fromEntries(await Promise.all(shared().map(({ id }) => read(id)))),
);

/** @returns {Promise<unknown>} */
export const load = () => settings.load(String(shared().map(({ id }) => id)));

/** @returns {Element | false} */
export function section() {
  /** @type {Record<string, boolean>} */
  const known = settings.value ?? {};
  const networks = shared().filter(({ id }) => id in known);
  const about =
    "An idle computer keeps up with your long conversations, and takes over at once if the " +
    "one that answers fails. It can read them too.";
  const switches = networks.map((network) => {
    const { id } = network;
    const flip = () => change(`network?network=${id}`, { standby: !known[id] }, "PATCH");
    const label = networks.length > 1 ? `Keep a standby in ${titleOf(network)}` : "Keep a standby";
    return toggle(label, known[id], flip, about);
  });
  return switches.length > 0 && make("section", {}, [make("h2", { text: "Answers" }), ...switches]);
}
