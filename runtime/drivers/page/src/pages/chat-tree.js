// The branches of a chat. The page shows one, and sends the node only what it adds.

/** @typedef {{ role: string, content: string, by?: string, id?: string, parent?: string | null }} Message */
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
 * What has to be sent so that these turns become the current branch.
 * @param {Tree} tree
 * @param {Message[]} turns
 * @returns {{ parent: string | null, messages: Message[] }}
 */
export function changeOf({ stored }, turns) {
  const first = turns.findIndex(
    (it, at) => it.content !== stored[at]?.content || (it.by ?? "") !== (stored[at].by ?? ""),
  );
  const known = first < 0 ? turns.length : first;
  const messages = turns.slice(known).map(({ role, content, by }) => ({ role, content, by }));
  return { parent: stored[known - 1]?.id ?? null, messages };
}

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
