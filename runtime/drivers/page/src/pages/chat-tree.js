// The branches of a chat. The page shows one.

/** @typedef {{ role: string, content: string, by?: string, notes?: import("./chat-answer.js").Notes, id?: string, parent?: string | null }} Message */
/** @typedef {{ stored: Message[], others: Message[] }} Tree The current branch, and all other messages. */

/**
 * @param {Message[]} messages Each follows the one before it.
 * @param {string[]} ids
 * @param {string | null} parent What the first one follows.
 * @returns {Message[]}
 */
export const identified = (messages, ids, parent = null) =>
  messages.map((it, at) => ({ ...it, id: ids[at], parent: ids[at - 1] ?? parent }));

/**
 * The tree with these messages, in which the current branch ends at `tip`.
 * @param {Tree} tree
 * @param {string | null | undefined} tip
 * @param {Message[]} added
 * @returns {Tree}
 */
export function withTip({ stored, others }, tip, added = []) {
  const rest = new Map([...others, ...stored, ...added].map((it) => [it.id, it]));
  const path = [];
  for (let it; (it = rest.get(tip ?? "")); tip = it.parent) {
    path.push(it);
    rest.delete(it.id);
  }
  return { stored: path.reverse(), others: [...rest.values()] };
}

/**
 * The end of the next branch that has another version of this message, if there is one.
 * @param {Tree} tree
 * @param {number} at
 * @returns {string | undefined}
 */
export function nextVersion({ stored, others }, at) {
  const { id = "", parent } = stored[at] ?? {};
  const siblings = others.flatMap((it) => (it.parent === parent && it.id) || []).sort();
  if (!siblings.length) return undefined;
  const lastChild = new Map(others.map((it) => [it.parent, it.id]));
  let tip = siblings.find((it) => it > id) ?? siblings[0];
  for (let child; (child = lastChild.get(tip)); ) tip = child;
  return tip;
}

/**
 * Which of its versions a message is, such as "2 of 3".
 * @param {Tree} tree
 * @param {number} at
 * @returns {string}
 */
export function versionOf({ stored, others }, at) {
  const { id = "", parent } = stored[at];
  const siblings = others.filter((it) => it.parent === parent);
  return `${siblings.filter((it) => (it.id ?? "") < id).length + 1} of ${siblings.length + 1}`;
}
