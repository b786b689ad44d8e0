// The switches that let other computers help with this computer's long conversations.

import { ask } from "./api.js";
import { button, make, toggle } from "./dom.js";
import * as inventory from "./inventory.js";
import { change, slow, titleOf } from "./node.js";

/** @typedef {import("./schema.js").Network} Network */
/** @typedef {{ standby: boolean, shared_prefill: "on" | "own" | "off" }} Settings */

/** @returns {Network[]} */
const shared = () => inventory.status().networks.filter((it) => it.computers.length > 1);

/** @type {(id: string) => Promise<[string, Settings]>} */
const read = async (id) => [id, await ask(`api/network?network=${id}`)];
const settings = slow(10_000, async () =>
  Object.fromEntries(await Promise.all(shared().map(({ id }) => read(id)))),
);

/** @returns {Record<string, Settings>} */
const known = () => settings.value ?? {};

/** @type {(id: string, changes: Partial<Settings>) => Promise<unknown>} */
const save = (id, changes) => change(`network?network=${id}`, changes, "PATCH");

/** @returns {Promise<unknown>} */
export const load = () => settings.load(String(shared().map(({ id }) => id)));

const ABOUT_STANDBY =
  "An idle computer keeps up with your long conversations, and takes over at once if the " +
  "one that answers fails. It can read them too.";
const ABOUT_READING =
  "Idle computers in the network can help to read your long messages, so answers start sooner. " +
  "If you allow that, they can see the conversation.";

/** @returns {Element | false} */
export function section() {
  const networks = shared().filter(({ id }) => id in known());
  const switches = networks.flatMap((network) => {
    const { id } = network;
    const { standby, shared_prefill: who } = known()[id];
    const where = networks.length > 1 ? ` in ${titleOf(network)}` : "";
    const share = () => save(id, { shared_prefill: who === "on" ? "own" : "on" });
    const about = who === "off" ? ABOUT_READING : `${ABOUT_READING} Your linked computers help either way.`;
    return [
      toggle(`Keep a standby${where}`, standby, () => save(id, { standby: !standby }), ABOUT_STANDBY),
      toggle(`Read together${where}`, who === "on", share, about),
    ];
  });
  return switches.length > 0 && make("section", {}, [make("h2", { text: "Answers" }), ...switches]);
}

/**
 * Offers shared prefill if another online computer has the model. It respects an explicit `off`.
 * @param {string} model
 * @param {(text: string, kind?: string, ...next: Element[]) => void} say
 * @returns {Promise<void>}
 */
export async function offerSharedPrefill(model, say) {
  await Promise.all([inventory.load(), load()]);
  /** @type {(it: import("./schema.js").Member) => boolean} */
  const hasModel = ({ node, connected }) =>
    (connected || node === inventory.status().node) &&
    (inventory.all()[node]?.models ?? []).some(({ name }) => name === model || model === "auto");
  const network = shared().find(
    ({ id, computers }) => known()[id]?.shared_prefill === "own" && computers.filter(hasModel).length > 1,
  );
  if (!network) return;
  const accept = async () => {
    await save(network.id, { shared_prefill: "on" });
    say("Computers now read long messages together. To turn this off, open this computer under Computers.");
  };
  say(`That took a while. ${ABOUT_READING}`, "", button("Read together", accept));
}
